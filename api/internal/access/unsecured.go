package access

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sorting"
)

const (
	// maxUnsecured is how many clients a clientList holds.
	maxUnsecured = 1000
	// unsecuredAge is how long a client stays in a list after its last request.
	unsecuredAge = 10 * time.Minute
)

// clientList lists clients that an operator has to change before the next step of securing
// the cluster or of replacing its secret.
type clientList struct {
	byToken bool // each token of an address has its own entry

	mu       sync.Mutex // guards the fields below
	recent   map[clientKey]*wire.UnsecuredClient
	streams  map[Caller]int // open ones, so the limits on streams bound it
	prunedAt time.Time
	fullAt   time.Time // when a client last did not fit
}

type clientKey struct {
	address netip.Addr
	tokenID string
}

func (g *Guard) isUnsecured(who Caller) bool {
	return g.Mode == Optional && (who.Token == nil || who.PlainText)
}

func (c Caller) hasOldPin() bool { return c.Token != nil && c.Token.oldPin }

// noteUnsecured lists an admitted request that lacks TLS, a token, or the pin of the signing CA.
func (g *Guard) noteUnsecured(who Caller, id string) {
	if who.hasOldPin() {
		g.oldPins.add(who, id, time.Now())
	}
	if !g.isUnsecured(who) {
		return
	}
	if who.PlainText {
		g.metrics.PlainText.Inc()
	}
	if who.Token == nil {
		g.metrics.NoToken.Inc()
	}
	g.unsecured.add(who, id, time.Now())
}

// noteStream adds delta to the open streams of a caller that noteUnsecured would list. A
// stream keeps its client listed, however long ago its request was.
func (g *Guard) noteStream(who Caller, delta int) {
	if who.hasOldPin() {
		g.oldPins.countStream(who, delta)
	}
	if g.isUnsecured(who) {
		g.unsecured.countStream(who, delta)
	}
}

func (l *clientList) countStream(who Caller, delta int) {
	who.Trace = trace.Parent{} // the streams of a client share one entry
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = make(map[Caller]int)
	}
	if l.streams[who] += delta; l.streams[who] == 0 {
		delete(l.streams, who)
	}
}

func (l *clientList) add(who Caller, id string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prune(now)
	if l.recent == nil {
		l.recent = make(map[clientKey]*wire.UnsecuredClient)
	}
	if c := l.put(l.recent, who, now); c != nil {
		c.ID = cmp.Or(id, c.ID)
		c.Requests++
	}
}

// put updates or adds the entry of a client and returns it, or nil if entries is full. The
// caller holds mu.
func (l *clientList) put(entries map[clientKey]*wire.UnsecuredClient, who Caller, now time.Time) *wire.UnsecuredClient {
	key := clientKey{address: who.Address}
	if l.byToken {
		key.tokenID = who.TokenID()
	}
	c := entries[key]
	if c == nil {
		if len(entries) >= maxUnsecured {
			l.fullAt = now
			return nil
		}
		c = &wire.UnsecuredClient{Address: who.Address.String(), TokenID: key.tokenID}
		entries[key] = c
	}
	c.PlainText = c.PlainText || who.PlainText
	c.NoToken = c.NoToken || who.Token == nil
	c.LastAt = wire.Time(now.UnixMilli())
	return c
}

// prune removes the entries that are too old, at most once a second. The caller holds mu.
func (l *clientList) prune(now time.Time) {
	if now.Sub(l.prunedAt) < time.Second {
		return
	}
	l.prunedAt = now
	oldest := wire.Time(now.Add(-unsecuredAge).UnixMilli())
	maps.DeleteFunc(l.recent, func(_ clientKey, c *wire.UnsecuredClient) bool { return c.LastAt < oldest })
}

// list returns the clients, the most recent one first.
func (l *clientList) list(now time.Time) (clients []wire.UnsecuredClient, truncated bool) {
	l.mu.Lock()
	l.prune(now)
	entries := make(map[clientKey]*wire.UnsecuredClient)
	for key, c := range l.recent {
		entries[key] = new(*c)
	}
	for who, n := range l.streams {
		if c := l.put(entries, who, now); c != nil {
			c.Streams += n
		}
	}
	truncated = now.Sub(l.fullAt) < unsecuredAge
	l.mu.Unlock()

	clients = make([]wire.UnsecuredClient, 0, len(entries))
	for _, c := range entries {
		c.ID = problem.RedactTokens(c.ID)
		clients = append(clients, *c)
	}
	sorting.Func(clients, func(a, b wire.UnsecuredClient) int {
		return cmp.Or(cmp.Compare(b.LastAt, a.LastAt), cmp.Compare(a.Address, b.Address), cmp.Compare(a.TokenID, b.TokenID))
	})
	return clients, truncated
}

// ListUnsecured returns the clients that lack TLS, a token, or the pin of the signing CA.
func (g *Guard) ListUnsecured() (all wire.UnsecuredClients) {
	all.Clients, all.Truncated = g.unsecured.list(time.Now())
	all.OldPins, all.OldPinsTruncated = g.oldPins.list(time.Now())
	return all
}

// KeepListed keeps an unsecured caller in the list until ctx ends.
func (g *Guard) KeepListed(ctx context.Context, who Caller) {
	if g.isUnsecured(who) || who.hasOldPin() {
		g.noteStream(who, 1)
		context.AfterFunc(ctx, func() { g.noteStream(who, -1) })
	}
}
