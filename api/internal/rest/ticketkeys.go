package rest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// TicketKeys serves the routes of the keys that verify tickets.
type TicketKeys struct{ *ops.Service }

const fieldPublicKey = "public_key"

// PostKey registers a public key for a namespace. A repeated request gets the same key.
func (s *TicketKeys) PostKey(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageKeys, r.NS); err != nil {
		return exchange.Response{}, err
	}
	f := r.Members()
	k := f.NewTicketKey()
	if err := f.Done(); err != nil {
		return exchange.Response{}, err
	}
	sum := sha256.Sum256([]byte(r.NS + "\x00" + k.Public))
	k.ID, k.NS, k.CreatedBy = hex.EncodeToString(sum[:8]), r.NS, r.Caller.TokenID()
	if err := s.admitKey(ctx, &k); err != nil {
		return exchange.Response{}, err
	}
	code, err := s.commit(ctx, &registry.AddTicketKey{Key: k}, &k)
	r.Audit("ticket_key_add", err, "ns", k.NS, "subject", k.ID, "algorithm", k.Algorithm)
	return exchange.Response{Status: exchange.GrantStatus(code == core.OK), Body: showKey(&k)}, err
}

// admitKey refuses a key that is not stored yet, if this node takes no new ones.
func (s *TicketKeys) admitKey(ctx context.Context, k *policy.TicketKey) error {
	if !s.Access.RefuseTicketKeys {
		return nil
	}
	if err := s.AwaitConsistency(ctx, backend.Leader); err != nil { // another node may just have added it
		return err
	}

	var stored bool
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { _, stored = replica.Policy().TicketKey(k.NS, k.ID) })
	if stored {
		return nil
	}
	return problem.LocalOnly("this node has no secret, so a visitor who leaves the ticket out would have all rights, " +
		"and the node cannot notice every proxy that lets visitors in")
}

// GetKeys lists the keys of the namespace that the query names, or of all that the caller manages.
func (s *TicketKeys) GetKeys(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	named := r.Query.Values.Has(params.NS)
	if named {
		if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageKeys, r.NS); err != nil {
			return exchange.Response{}, err
		}
	}
	var all []policy.TicketKey
	r.View(func(replica *registry.Replica, _ time.Duration) { all = replica.Policy().AllTicketKeys() })
	shown := []wire.TicketKey{}
	for _, k := range all {
		if r.Caller.CoversNamespace(k.NS) && (!named || k.NS == r.NS) {
			shown = append(shown, showKey(&k))
		}
	}
	return exchange.OK(wire.TicketKeys{Keys: shown}), nil
}

// DeleteKey revokes a key. A repeated request gets the same response.
func (s *TicketKeys) DeleteKey(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.AwaitConsistency(ctx, backend.Leader); err != nil { // another node may just have added it
		return exchange.Response{}, err
	}
	var all []policy.TicketKey
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { all = replica.Policy().AllTicketKeys() })
	i := slices.IndexFunc(all, func(k policy.TicketKey) bool { return k.ID == r.ID && r.Caller.CoversNamespace(k.NS) })
	if i < 0 {
		return exchange.Response{}, keyCommandError(core.NotFound, &policy.TicketKey{ID: r.ID})
	}
	k := all[i]
	_, err := s.commit(ctx, &registry.RevokeTicketKey{NS: k.NS, ID: k.ID}, &k)
	r.Audit("ticket_key_revoke", err, "ns", k.NS, "subject", k.ID)
	return exchange.OK(showKey(&k)), err
}

// commit commits a command about a key, returns its refusal as an error, and updates k from the
// replica.
func (s *TicketKeys) commit(ctx context.Context, cmd registry.Command, k *policy.TicketKey) (core.Code, error) {
	result, err := s.Commit(ctx, cmd)
	if err != nil {
		return result.Code, err
	}
	s.Node.View(func(replica *registry.Replica, _ time.Duration) {
		if stored, found := replica.Policy().TicketKey(k.NS, k.ID); found {
			*k = stored
		}
	})
	return result.Code, keyCommandError(result.Code, k)
}

// keyCommandError returns the error for the result of a command about a key, or nil.
func keyCommandError(code core.Code, k *policy.TicketKey) error {
	switch code {
	case core.OK, core.Duplicate:
		return nil
	case core.NotFound:
		return wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("no ticket key has the id %q: rollcall ticket-key list shows the ids", k.ID))
	case core.Ended:
		return problem.Invalid(fieldPublicKey, "this is key %s, which was revoked and cannot be registered again: make a new key pair", k.ID)
	case core.TooManyTokens:
		return problem.Invalid(fieldPublicKey, "a namespace has at most %d active ticket keys, and a cluster %d: revoke one that is not needed",
			policy.MaxActiveTicketKeys, policy.MaxTicketKeys)
	}
	return fmt.Errorf("the command for ticket key %s was refused with code %d", k.ID, code)
}

func showKey(k *policy.TicketKey) wire.TicketKey {
	shown := wire.TicketKey{
		ID: k.ID, NS: k.NS, Name: k.Name, Algorithm: k.Algorithm, State: wire.TokenActive,
		PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: []byte(k.Public)})),
		CreatedAt: wire.Time(k.CreatedAt), CreatedBy: k.CreatedBy, RevokedAt: wire.Time(k.RevokedAt),
	}
	if k.RevokedAt != 0 {
		shown.State = wire.TokenRevoked
	}
	return shown
}
