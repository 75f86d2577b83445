package access

import (
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ticket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

// A caller with a ticket has a knownToken of its own, which is bound to the ticket's namespace and
// id space and has no role. So code that knows only tokens never takes it for a caller without a
// credential, who may have all rights, and ends its streams when the ticket ends.

// verifiedTicket is a ticket and the key that verified it.
type verifiedTicket struct {
	*ticket.Claims
	key   *knownKey
	stamp lease.ProfileStamp
	bans  atomic.Pointer[ownerBans] // see loadBans

	paidForProfile atomic.Bool // see ChargeProfile
}

// knownKey is a ticket key that this node has tried. All its tickets share it, so that one look at
// the replica serves them all.
type knownKey struct {
	ns, id  string
	public  crypto.PublicKey // nil if it does not parse, and then it verifies nothing
	checked atomic.Pointer[tokenCheck]
}

// knownKeys holds the parsed keys. It is emptied when it is full.
type knownKeys struct {
	mu   sync.Mutex // guards byID
	byID map[string]*knownKey
}

func (k *knownKeys) share(stored *policy.TicketKey) *knownKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	key := k.byID[stored.ID]
	if key == nil || key.ns != stored.NS {
		if k.byID == nil || len(k.byID) >= policy.MaxTicketKeys {
			k.byID = make(map[string]*knownKey)
		}
		key = &knownKey{ns: stored.NS, id: stored.ID}
		key.public, _ = x509.ParsePKIXPublicKey([]byte(stored.Public))
		k.byID[stored.ID] = key
	}
	return key
}

// recheckKey looks at the replica again. A key that it lacks was revoked and then forgotten.
func (g *Guard) recheckKey(key *knownKey) *tokenCheck {
	check := &tokenCheck{at: time.Now()}
	g.node.View(func(r *registry.Replica, _ time.Duration) {
		if stored, found := r.Policy().TicketKey(key.ns, key.id); !found || stored.RevokedAt != 0 {
			check.reason = wire.ReasonRevokedTicket
		}
	})
	key.checked.Store(check)
	return check
}

// whyTicketInvalid is whyInvalid for a ticket.
func (g *Guard) whyTicketInvalid(key *knownKey, expires time.Time) string {
	now, check := time.Now(), key.checked.Load()
	if check == nil || now.Sub(check.at) >= tokenCheckAge {
		check = g.recheckKey(key)
	}
	if check.reason == "" && !now.Before(expires) {
		return wire.ReasonExpiredTicket
	}
	return check.reason
}

// ticket returns the caller's current ticket, or nil.
func (c Caller) ticket() *verifiedTicket {
	if c.Token == nil {
		return nil
	}
	return c.Token.ticket.Load()
}

// HasTicket reports whether the caller's credential is a ticket.
func (c Caller) HasTicket() bool { return c.ticket() != nil }

// IDPrefix returns the prefix of the ids of the caller's ticket, or "" without a ticket.
func (c Caller) IDPrefix() string {
	if !c.HasTicket() {
		return ""
	}
	return strings.TrimSuffix(c.Token.IDs[0], "*")
}

// DefaultNS returns the namespace of the caller's requests that name none.
func (c Caller) DefaultNS() string {
	if t := c.ticket(); t != nil {
		return t.NS
	}
	return wire.DefaultNS
}

// DescribeTicket returns what the node makes of the caller's ticket, or nil without a ticket.
func (c Caller) DescribeTicket() *wire.Ticket {
	t := c.ticket()
	if t == nil {
		return nil
	}
	return &wire.Ticket{Owner: t.Owner, NS: t.NS, IDPrefix: c.IDPrefix(), ExpiresInMS: max(0, time.Until(t.Expires).Milliseconds())}
}

// BearerTicket returns the ticket in an Authorization header, and false if it has none. Unless the
// node requires a credential, a JWT for another audience is not a ticket: it may be for a proxy.
func (g *Guard) BearerTicket(header string) (string, bool) {
	scheme, text, _ := strings.Cut(header, " ")
	text = strings.TrimSpace(text)
	return text, strings.EqualFold(scheme, "Bearer") && ticket.IsJWT(text) && (g.Mode == Required || ticket.IsTicket(text))
}

// AuthenticateTicket returns the caller with the ticket that has this text. Only a signature tells
// a good ticket from a bad one, so it refuses to look at tickets from where too many bad ones came.
func (g *Guard) AuthenticateTicket(ctx context.Context, who Caller, text string) (Caller, error) {
	if wait, ok := g.Rates.MayVerify(who.Address); !ok {
		g.auditRefusal(who, string(wire.CodeRateLimited))
		return who, problem.RateLimited(wait, "this address has sent too many invalid tickets, so this one was not checked: try again")
	}
	t, err := g.verifyTicket(ctx, who, text)
	if err != nil {
		return who, err
	}
	who.Token = &knownToken{Token: policy.Token{
		ID: "ticket:" + t.NS + "/" + t.Owner, Namespaces: []string{t.NS}, IDs: []string{wire.TicketPrefix(t.Owner) + "*"},
	}}
	who.Token.ticket.Store(t)
	return who, nil
}

// RefreshTicket replaces the caller's ticket, for all copies of the caller. If it fails, the
// former ticket stays in force. Only the owner's rate limits it: the invalid tickets of others at
// the same address must not make the session and its leases end.
func (g *Guard) RefreshTicket(ctx context.Context, who Caller, text string) error {
	if err := g.chargeRequest(who.Token, OpSession); err != nil {
		return err
	}
	t, err := g.verifyTicket(ctx, who, text)
	if err != nil {
		return err
	}
	if old := who.ticket(); t.NS != old.NS || t.Owner != old.Owner {
		return g.refuseTicket(who, ticket.Invalid("differs in the claim sub or aud from the ticket that it replaces: open another session for it"))
	}
	// A session's next ticket is its newest, even if it has no claim iat and expires sooner than the last.
	last := who.ticket().stamp
	t.stamp.Issued, t.stamp.Arrived = max(t.stamp.Issued, last.Issued), max(t.stamp.Arrived, last.Arrived+1)
	who.Token.ticket.Store(t)
	return nil
}

// verifyTicket checks a ticket, and charges a failure to the caller's address. An expired ticket is not
// charged: it takes no signature check, and a crowd of devices may wake with expired tickets.
func (g *Guard) verifyTicket(ctx context.Context, who Caller, text string) (*verifiedTicket, error) {
	u, refusal := ticket.Parse(text, time.Now())
	if refusal != nil {
		if refusal.Reason != wire.ReasonExpiredTicket {
			g.countInvalid(ctx, who, text)
		}
		if ticket.IsJWT(text) && !ticket.IsTicket(text) {
			refusal.Reason = wire.ReasonUnknownToken // like any other bearer value that is not rollcall's
		}
		return nil, g.refuseTicket(who, refusal)
	}
	keys := g.readKeys(u.NS())
	t := g.tryKeys(u, keys)
	if t == nil && g.countInvalid(ctx, who, text) { // the key may have been added a moment ago
		if err := g.catchUp(ctx); err != nil {
			return nil, fmt.Errorf("this node does not know the ticket's key, which may be new: %w", err)
		}
		if newer := g.readKeys(u.NS()); !slices.Equal(keys, newer) {
			keys, t = newer, g.tryKeys(u, newer)
		}
	}
	switch {
	case t == nil:
		return nil, g.refuseTicket(who, unknownKey(u, keys))
	case g.recheckKey(t.key).reason != "":
		g.countInvalid(ctx, who, text)
		return nil, g.refuseTicket(who, ticket.Revoked(t.key.id))
	}
	g.loadBans(t)
	if b := t.banFrom(""); b != nil {
		return nil, g.refuseTicket(who, banned(t.Claims, b))
	}
	return t, nil
}

// countInvalid charges an invalid ticket, and reports whether its address was within its rate. If not,
// it first waits for the delay that slows a looping client down.
func (g *Guard) countInvalid(ctx context.Context, who Caller, text string) bool {
	delay, ok := g.Rates.CountInvalid(who.Address, min(len(text), wire.MaxTicketText))
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	return ok
}

func (g *Guard) readKeys(ns string) (keys []policy.TicketKey) {
	g.node.View(func(r *registry.Replica, _ time.Duration) { keys = r.Policy().TicketKeys(ns) })
	return keys
}

// revokedKeysTried is how many revoked keys are tried, only so that a refusal can say why.
const revokedKeysTried = 2

// tryKeys returns the ticket if one of the keys verifies it, or else nil. It tries the newest first.
func (g *Guard) tryKeys(u *ticket.Unverified, keys []policy.TicketKey) *verifiedTicket {
	revoked := 0
	for _, stored := range slices.Backward(keys) {
		if stored.RevokedAt != 0 {
			if revoked++; revoked > revokedKeysTried {
				continue
			}
		}
		key := g.knownKeys.share(&stored)
		if claims := u.Verify(stored.Algorithm, key.public); claims != nil {
			stamp := lease.ProfileStamp{Issued: uint64(max(0, claims.Issued.Unix())), Arrived: uint64(time.Now().UnixMilli()), Rooms: claims.Rooms}
			return &verifiedTicket{Claims: claims, key: key, stamp: stamp}
		}
	}
	return nil
}

// unknownKey returns the problem of a ticket that none of its namespace's keys verifies.
func unknownKey(u *ticket.Unverified, keys []policy.TicketKey) *wire.Problem {
	advice := "register the signer's public key with rollcall ticket-key add --ns " + u.NS()
	if !slices.ContainsFunc(keys, func(k policy.TicketKey) bool { return k.RevokedAt == 0 && k.Algorithm == u.Algorithm() }) {
		return ticket.Invalid("has the algorithm %s, and namespace %q has no key for it: check the claim aud, or %s", u.Algorithm(), u.NS(), advice)
	}
	return ticket.Invalid("has a signature that no key of namespace %q verifies: %s; an ES256 signature is r and s in 64 bytes, not DER", u.NS(), advice)
}

func (g *Guard) refuseTicket(who Caller, p *wire.Problem) *wire.Problem {
	g.auditRefusal(who, p.Reason)
	return p
}

// hasTicket reports whether a text has a ticket in it.
func hasTicket(text string) bool { return slices.ContainsFunc(problem.FindJWTs(text), ticket.IsTicket) }
