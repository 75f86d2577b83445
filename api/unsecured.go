package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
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
	streams  map[caller]int // open ones, so the limits on streams bound it
	prunedAt time.Time
	fullAt   time.Time // when a client last did not fit
}

type clientKey struct {
	address netip.Addr
	tokenID string
}

func (s *Server) isUnsecured(who caller) bool {
	return s.access.Mode == AccessOptional && (who.token == nil || who.plainText)
}

func (c caller) hasOldPin() bool { return c.token != nil && c.token.oldPin }

// noteUnsecured lists an admitted request that lacks TLS, a token, or the pin of the signing CA.
func (s *Server) noteUnsecured(who caller, id string) {
	if who.hasOldPin() {
		s.oldPins.add(who, id, time.Now())
	}
	if !s.isUnsecured(who) {
		return
	}
	if who.plainText {
		s.metrics.plainText.Inc()
	}
	if who.token == nil {
		s.metrics.noToken.Inc()
	}
	s.unsecured.add(who, id, time.Now())
}

// noteStream adds delta to the open streams of a caller that noteUnsecured would list. A
// stream keeps its client listed, however long ago its request was.
func (s *Server) noteStream(who caller, delta int) {
	if who.hasOldPin() {
		s.oldPins.countStream(who, delta)
	}
	if s.isUnsecured(who) {
		s.unsecured.countStream(who, delta)
	}
}

func (l *clientList) countStream(who caller, delta int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = make(map[caller]int)
	}
	if l.streams[who] += delta; l.streams[who] == 0 {
		delete(l.streams, who)
	}
}

func (l *clientList) add(who caller, id string, now time.Time) {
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
func (l *clientList) put(entries map[clientKey]*wire.UnsecuredClient, who caller, now time.Time) *wire.UnsecuredClient {
	key := clientKey{address: who.address}
	if l.byToken {
		key.tokenID = who.tokenID()
	}
	c := entries[key]
	if c == nil {
		if len(entries) >= maxUnsecured {
			l.fullAt = now
			return nil
		}
		c = &wire.UnsecuredClient{Address: who.address.String(), TokenID: key.tokenID}
		entries[key] = c
	}
	c.PlainText = c.PlainText || who.plainText
	c.NoToken = c.NoToken || who.token == nil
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
		c.ID = redactTokens(c.ID)
		clients = append(clients, *c)
	}
	slices.SortFunc(clients, func(a, b wire.UnsecuredClient) int {
		return cmp.Or(cmp.Compare(b.LastAt, a.LastAt), cmp.Compare(a.Address, b.Address), cmp.Compare(a.TokenID, b.TokenID))
	})
	return clients, truncated
}

// getUnsecured lists the unsecured clients of this node.
func (s *Server) getUnsecured(context.Context, *request) (answer, error) {
	var body wire.UnsecuredClients
	body.Clients, body.Truncated = s.unsecured.list(time.Now())
	body.OldPins, body.OldPinsTruncated = s.oldPins.list(time.Now())
	return answer{status: http.StatusOK, body: body}, nil
}
