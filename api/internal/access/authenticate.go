package access

import (
	"context"
	"crypto/subtle"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ticket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

const (
	// tokenCheckAge is how long renewals and open watches rely on a look at the replica.
	tokenCheckAge = 250 * time.Millisecond
	// tokenSweepEvery is how often the tokens of watches, long polls and sessions are checked.
	tokenSweepEvery = 500 * time.Millisecond
	// maxKnownTokens limits knownTokens.byHash, which is emptied when it is full.
	maxKnownTokens = 20_000
)

// knownToken is a token whose key a client has shown. All connections with the token share
// it, so that one look at the replica serves them all.
type knownToken struct {
	policy.Token // never changes; checked tells of a later revocation
	checked      atomic.Pointer[tokenCheck]
	oldPin       bool // the client's text of the token has one of Config.OldPins

	ticket atomic.Pointer[verifiedTicket] // nil unless it stands for a ticket; see ticket.go
}

// tokenCheck is the result of a look at the replica.
type tokenCheck struct {
	at     time.Time // taken before the look
	reason string    // why the token is refused, "" if it is not
}

// knownTokens holds the tokens that clients have shown. A wrong token never gets in.
type knownTokens struct {
	mu     sync.Mutex // guards byHash
	byHash map[tokenKey]*knownToken
}

type tokenKey struct {
	hash   [32]byte
	oldPin bool
}

// share returns the one knownToken for a stored token with or without an old pin.
func (k *knownTokens) share(stored *policy.Token, oldPin bool) *knownToken {
	k.mu.Lock()
	defer k.mu.Unlock()
	key := tokenKey{stored.Hash, oldPin}
	t := k.byHash[key]
	if t == nil {
		if k.byHash == nil || len(k.byHash) >= maxKnownTokens {
			k.byHash = make(map[tokenKey]*knownToken)
		}
		t = &knownToken{Token: *stored, oldPin: oldPin}
		k.byHash[key] = t
	}
	return t
}

func equalHashes(a, b [32]byte) bool { return subtle.ConstantTimeCompare(a[:], b[:]) == 1 }

// readToken looks a token up in the replica. reason says whether it is unknown or revoked.
// stored is empty if no token has the id.
func (g *Guard) readToken(id string, hash [32]byte) (stored policy.Token, reason string) {
	var matches, revoked bool
	g.node.View(func(r *registry.Replica, _ time.Duration) {
		if id == wire.FirstTokenID {
			stored = policy.Token{ID: id, Role: wire.RoleAdmin, Hash: hash}
			matches = slices.ContainsFunc(g.FirstTokens, func(first [32]byte) bool { return equalHashes(first, hash) })
			revoked = matches && r.Policy().FirstTokenRevoked(hash)
		} else if t, found := r.Policy().Token(id); found {
			stored, matches, revoked = t, equalHashes(t.Hash, hash), t.RevokedAt != 0
		}
	})
	switch {
	case !matches:
		return stored, wire.ReasonUnknownToken
	case revoked:
		return stored, wire.ReasonRevokedToken
	}
	return stored, ""
}

// FindToken returns the token that has this text, even if it is revoked or has expired, or
// nil. mayBeNew is true if a replica that is further ahead might know the token.
func (g *Guard) FindToken(text string) (t *knownToken, mayBeNew bool) {
	credential, err := wire.ParseCredential(text)
	if err != nil {
		return nil, false
	}
	now := time.Now()
	stored, reason := g.readToken(credential.ID, credential.Hash())
	if reason == wire.ReasonUnknownToken {
		return nil, stored.ID == ""
	}
	t = g.knownTokens.share(&stored, slices.Contains(g.OldPins, credential.Pin))
	t.checked.Store(&tokenCheck{now, reason})
	return t, false
}

// recheckToken looks at the replica again.
func (g *Guard) recheckToken(t *knownToken) *tokenCheck {
	if current := t.ticket.Load(); current != nil {
		return g.recheckKey(current.key)
	}
	check := &tokenCheck{at: time.Now()}
	_, check.reason = g.readToken(t.ID, t.Hash)
	t.checked.Store(check)
	return check
}

// whyInvalid returns the reason for which a token is refused by now, or "".
func (g *Guard) whyInvalid(t *knownToken) string {
	if current := t.ticket.Load(); current != nil {
		if g.loadBans(current) && current.banFrom("") != nil {
			return wire.ReasonRevokedTicket
		}
		return g.whyTicketInvalid(current.key, current.Expires)
	}
	now, check := time.Now(), t.checked.Load()
	if now.Sub(check.at) >= tokenCheckAge {
		check = g.recheckToken(t)
	}
	if check.reason == "" && t.ExpiresAt != 0 && now.UnixMilli() >= t.ExpiresAt {
		return wire.ReasonExpiredToken
	}
	return check.reason
}

// Authenticate returns the caller with the token that has this text.
//
// The token may have been created a moment ago, so the node catches up with the leader
// before it calls a token unknown. An address that has sent too many unknown tokens is told
// to try again instead, which costs nothing.
func (g *Guard) Authenticate(ctx context.Context, who Caller, text string) (Caller, error) {
	var mayBeNew bool
	if who.Token, mayBeNew = g.FindToken(text); who.Token != nil {
		return who, g.CheckCaller(who)
	}
	if wait, ok := g.Rates.AllowRefusal(who.Address); !ok {
		if mayBeNew && g.isLagging() {
			return who, fmt.Errorf("%w: this node lags and does not know the token, which may be new; try another node", backend.ErrTooStale)
		}
		g.auditRefusal(who, string(wire.CodeRateLimited))
		return who, problem.RateLimited(wait, "this address has sent too many unknown tokens, and this one is unknown too: check the token")
	}
	if mayBeNew {
		if err := g.catchUp(ctx); err != nil {
			return who, fmt.Errorf("this node does not know the token, which may be new: %w", err)
		}
		if who.Token, _ = g.FindToken(text); who.Token != nil {
			return who, g.CheckCaller(who)
		}
	}
	return who, g.refuseCaller(who, wire.ReasonUnknownToken)
}

// CheckCaller refuses a caller whose token is no longer valid, or who needs one and has none.
func (g *Guard) CheckCaller(who Caller) error {
	if who.Token == nil {
		if g.Mode == Open || g.Mode == Optional {
			return nil
		}
		return g.refuseCaller(who, wire.ReasonNoToken)
	}
	if reason := g.whyInvalid(who.Token); reason != "" {
		return g.refuseCaller(who, reason)
	}
	return nil
}

// refuseCaller records that a caller is not authenticated, and returns the problem.
func (g *Guard) refuseCaller(who Caller, reason string) *wire.Problem {
	g.auditRefusal(who, reason)
	detail := "this cluster does not know the token: it is mistyped, or belongs to another cluster"
	switch reason {
	case wire.ReasonExpiredTicket:
		return ticket.Expired(who.ticket().Expires)
	case wire.ReasonRevokedTicket:
		if b := who.ticket().banFrom(""); b != nil {
			return banned(who.ticket().Claims, b)
		}
		return ticket.Revoked(who.ticket().key.id)
	case wire.ReasonNoToken:
		detail = "this node requires a token: set ROLLCALL_TOKEN, or send the header Authorization: Bearer TOKEN"
	case wire.ReasonExpiredToken:
		expired := time.UnixMilli(who.Token.ExpiresAt).UTC().Format(time.RFC3339)
		detail = "token " + who.Token.ID + " expired at " + expired + ": get a new one with rollcall token create"
	case wire.ReasonRevokedToken:
		detail = "token " + who.Token.ID + " was revoked: get a new one with rollcall token create"
	}
	p := wire.NewProblem(wire.CodeUnauthenticated, detail)
	p.Reason = reason
	return p
}

// maxWriteLag is how stale a replica may be to vouch for the token of a command.
const maxWriteLag = time.Second - tokenCheckAge

// isLagging reports whether the replica is staler than maxWriteLag.
func (g *Guard) isLagging() bool { return g.isStalerThan(maxWriteLag) }

func (g *Guard) isStalerThan(limit time.Duration) bool {
	status := g.node.Status()
	return status.NeverCaughtUp || !status.StalenessKnown || status.Staleness > limit
}

// ConfirmToken is called before a command is committed. A node that lags, or that began
// with an empty disk, still forwards commands, and must not do so for a token whose
// revocation it has yet to apply.
func (g *Guard) ConfirmToken(ctx context.Context, who Caller) error {
	if who.Token != nil && g.isLagging() {
		if err := g.catchUp(ctx); err != nil {
			return err
		}
	}
	return g.RecheckCaller(who)
}

// RecheckCaller is CheckCaller with a new look at the replica. The node may have caught up
// since the last one, however recent that is, and applied a revocation of any age.
func (g *Guard) RecheckCaller(who Caller) error {
	if who.Token != nil {
		if reason := g.recheckToken(who.Token).reason; reason != "" {
			return g.refuseCaller(who, reason)
		}
	}
	return g.CheckCaller(who)
}

const (
	// catchUpEvery is the least time between two questions of catchUp to the leader.
	catchUpEvery = 2 * time.Millisecond
	// maxCatchingUp is how many requests may wait in catchUp.
	maxCatchingUp = 4096
)

// catchUps lets the requests that wait in catchUp share their questions to the leader.
type catchUps struct {
	waiting atomic.Int32
	begun   atomic.Uint64 // number of the latest question

	turn     chan struct{} // of capacity 1; a lock on the fields below, held during a question
	answered uint64        // number of the latest question that succeeded
	askedAt  time.Time
}

// catchUp returns when the replica has everything that was committed before the call, within
// backend.WriteTimeout. One question to the leader is under way at a time, and it serves all callers
// that arrived before it began.
func (g *Guard) catchUp(ctx context.Context) error {
	c := &g.catchUps
	defer c.waiting.Add(-1)
	if c.waiting.Add(1) > maxCatchingUp {
		return fmt.Errorf("%w: too many requests are waiting for this node to catch up; try another node", backend.ErrOverloaded)
	}
	ctx, cancel := context.WithTimeout(ctx, backend.WriteTimeout)
	defer cancel()
	before := c.begun.Load()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.answered > before {
		return nil
	}
	time.Sleep(catchUpEvery - time.Since(c.askedAt))
	c.askedAt = time.Now()
	question := c.begun.Add(1)
	if err := g.node.Await(ctx, backend.Leader); err != nil {
		return err
	}
	c.answered = question
	return nil
}

// TrackStream combines noteStream and, if the caller has a token, OnTokenEnd. The caller
// must call stop, and may do so more than once. recheck is called when a ban from a room may concern the
// caller, and must not block.
func (g *Guard) TrackStream(who Caller, end func(error), recheck func()) (stop func()) {
	stopUse := func() {}
	if who.Token != nil {
		stopUse = g.track(who, end, recheck)
	}
	if !g.isUnsecured(who) && !who.hasOldPin() {
		return stopUse
	}
	g.noteStream(who, 1)
	return sync.OnceFunc(func() {
		stopUse()
		g.noteStream(who, -1)
	})
}

// TokenContext returns a context that ends with the caller's token or its access to a room, which may be
// "". It has the problem as its cause. The caller must call stop.
func (g *Guard) TokenContext(who Caller, room string) (ctx context.Context, stop func()) {
	if who.Token == nil {
		return context.Background(), g.TrackStream(who, nil, nil)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	return ctx, g.TrackStream(who, cancel, func() {
		if err := g.AuthorizeRoom(who, PermissionWatch, room); err != nil {
			cancel(err)
		}
	})
}
