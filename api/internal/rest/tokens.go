package rest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// fieldTokens is the field of a problem that the node or the cluster has with tokens as such.
const fieldTokens = "tokens"

// PostToken creates a token. Only this answer has its text: the command carries the hash.
func (s *Admin) PostToken(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.beginTokenRequest(r); err != nil {
		return exchange.Response{}, err
	}
	f := r.Members()
	t := f.NewToken(r.NS, time.Now())
	if err := f.Done(); err != nil {
		return exchange.Response{}, err
	}
	if t.Role == wire.RoleDevice {
		if err := s.RequireRules(ctx, core.DeviceTokenRules, "role"); err != nil {
			return exchange.Response{}, err
		}
	}

	credential := wire.NewCredential(s.Access.Pin)
	t.ID, t.Hash, t.CreatedBy = credential.ID, credential.Hash(), r.Caller.TokenID()
	err := s.commitToken(ctx, &registry.CreateToken{Token: t}, t.ID)
	r.Audit("token_create", err, "subject", t.ID, "role", t.Role, "namespaces", t.Namespaces, "ids", t.IDs, "services", t.Services, "send_to", t.SendTo)
	if err != nil {
		return exchange.Response{}, err
	}

	created := wire.CreatedToken{ID: t.ID, Token: credential.Text(), NoServices: t.HasNoServices()}
	if len(t.Namespaces) == 1 {
		created.NS = t.Namespaces[0]
	}
	return exchange.Response{Status: http.StatusCreated, Body: created}, nil
}

// GetTokens lists the first token and then the stored ones, oldest first.
func (s *Admin) GetTokens(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.beginTokenRequest(r); err != nil {
		return exchange.Response{}, err
	}
	var first policy.Token
	var stored []policy.Token
	r.View(func(replica *registry.Replica, _ time.Duration) {
		first, stored = s.describeFirstToken(replica), slices.DeleteFunc(replica.Policy().Tokens(), func(t policy.Token) bool { return t.IsPingKey() })
	})
	now := time.Now()
	shown := append(make([]wire.Token, 0, 1+len(stored)), render.Token(&first, now))
	for i := range stored {
		shown = append(shown, render.Token(&stored[i], now))
	}

	used, complete := s.Access.LastUses(), false
	if s.Peers != nil {
		complete = s.Peers.AddTokenUses(ctx, used)
	}
	for i := range shown {
		shown[i].UsedAt = used[shown[i].ID]
	}
	return exchange.OK(wire.Tokens{Tokens: shown, UsesComplete: complete}), nil
}

// DeleteToken revokes a token. A repeated request gets the same answer.
func (s *Admin) DeleteToken(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.beginTokenRequest(r); err != nil {
		return exchange.Response{}, err
	}
	if strings.HasPrefix(r.ID, access.PingKeyIDPrefix) {
		return exchange.Response{}, tokenCommandError(core.NotFound, r.ID)
	}
	cmd := &registry.RevokeToken{ID: r.ID}
	if cmd.ID == wire.FirstTokenID {
		cmd.FirstTokens = s.Access.FirstTokens
	}
	err := s.commitToken(ctx, cmd, cmd.ID)
	r.Audit("token_revoke", err, "subject", cmd.ID)
	if err != nil {
		return exchange.Response{}, err
	}
	var all []policy.Token
	s.Node.View(func(replica *registry.Replica, _ time.Duration) {
		all = append(replica.Policy().Tokens(), s.describeFirstToken(replica))
	})
	i := slices.IndexFunc(all, func(t policy.Token) bool { return t.ID == cmd.ID })
	if i < 0 { // it has given way to a new token already
		return exchange.Response{}, tokenCommandError(core.NotFound, cmd.ID)
	}
	t := all[i]
	shown := render.Token(&t, time.Now())
	if managesTokens(&t) {
		shown.Warning = lockoutWarning(all, time.Now())
	}
	if shown.Warning != "" {
		r.Logger().Warn("an admin token was revoked", "token", t.ID, "warning", shown.Warning)
	}
	return exchange.OK(shown), nil
}

func managesTokens(t *policy.Token) bool {
	return t.Role == wire.RoleAdmin && !t.IsBound()
}

// lockoutWarning returns a warning unless one of the tokens can manage tokens indefinitely.
func lockoutWarning(tokens []policy.Token, now time.Time) string {
	var until int64
	for i := range tokens {
		if t := &tokens[i]; managesTokens(t) && t.RevokedAt == 0 {
			if t.ExpiresAt == 0 {
				return ""
			}
			until = max(until, t.ExpiresAt)
		}
	}
	if until > now.UnixMilli() {
		return "the last admin token expires at " + time.UnixMilli(until).UTC().Format(time.RFC3339) +
			": create another before then with rollcall token create --role admin"
	}
	return "the last admin token is revoked, so no token can manage tokens, backups or nodes: " +
		"run rollcall secret new > new.secret, append that file to the secret file of every node, and restart them one by one; " +
		"rollcall secret show admin-token --secret-file new.secret prints the new admin token"
}

// beginTokenRequest keeps the answer out of caches, and refuses the request on a node without
// a secret, where a token would protect nothing.
func (s *Admin) beginTokenRequest(r *exchange.Request) error {
	r.Header.Set("Cache-Control", "no-store")
	if s.Access.Mode == access.Open {
		return problem.Invalid(fieldTokens, "node %s has no secret, so it does not use tokens: create a secret with rollcall secret new, "+
			"and give it to every node with --secret-file", s.Node.ID())
	}
	return nil
}

// commitToken commits a command about a token and returns its refusal as an error.
func (s *Admin) commitToken(ctx context.Context, cmd registry.Command, id string) error {
	result, err := s.Commit(ctx, cmd)
	if err != nil {
		return err
	}
	return tokenCommandError(result.Code, id)
}

// tokenCommandError returns the error for the result of a command about a token, or nil.
func tokenCommandError(code core.Code, id string) error {
	switch code {
	case core.OK, core.Duplicate:
		return nil
	case core.NotFound:
		return wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("no token has the id %q: rollcall token list shows the ids", id))
	case core.NoOtherAdmin:
		return problem.Invalid("id", "the first token is the only one that can create tokens: "+
			"create another with rollcall token create --role admin, without --ns, --id and --service, before you revoke it")
	case core.TooManyTokens:
		return problem.Invalid(fieldTokens, "the cluster has %d valid tokens, which is the limit: revoke one that is not needed", policy.MaxTokens)
	}
	return fmt.Errorf("the command for token %s was refused with code %d", id, code)
}

// describeFirstToken describes the tokens that are derived from this node's secrets as one.
// It counts as revoked when all of them are.
func (s *Admin) describeFirstToken(replica *registry.Replica) policy.Token {
	t := policy.Token{ID: wire.FirstTokenID, Name: "derived from the secret", Role: wire.RoleAdmin}
	var last int64
	for _, hash := range s.Access.FirstTokens {
		at := replica.Policy().FirstTokenRevokedAt(hash)
		if at == 0 {
			return t
		}
		last = max(last, at)
	}
	t.RevokedAt = last
	return t
}

// GetAccess tells callers who they are and what they may do.
func (s *Admin) GetAccess(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	body := wire.Access{Mode: s.Access.Mode.String(), Permissions: r.Caller.UsablePermissions(), Rotating: len(s.Access.OldPins) > 0}
	body.LocalOnly = s.Access.LocalOnly
	if expiry := s.Access.CertificateExpiry; expiry != nil {
		body.TLSCertExpiresAt = wire.Time(expiry().UnixMilli())
	}
	body.Ticket, body.ExpiringTokens = r.Caller.DescribeTicket(), s.Access.ExpiringTokens(r.Caller, time.Now())
	if t := r.Caller.Token; t != nil && body.Ticket == nil {
		body.Token = new(render.Token(&t.Token, time.Now()))
	}
	return exchange.OK(body), nil
}

// GetUnsecured lists the unsecured clients of this node.
func (s *Admin) GetUnsecured(context.Context, *exchange.Request) (exchange.Response, error) {
	return exchange.OK(s.Access.ListUnsecured()), nil
}
