package conns

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/ratelimit"
)

const (
	// idleAllowance is how many idle connections an address always keeps.
	idleAllowance = 16
	// idleShedFraction spreads the cost of a scan: one in so many idle connections of an
	// address is closed at once.
	idleShedFraction = 32
)

// Table lists the client connections of all listeners, so that a process without free file
// descriptors can close idle ones. It groups them by address, because they need no token.
type Table struct {
	mu      sync.Mutex // guards entries
	entries map[*connEntry]struct{}
}

// connEntry is a connection in a Table. The methods of a nil *connEntry do nothing.
type connEntry struct {
	table     *Table
	raw       net.Conn // beneath TLS, so that Close never waits
	source    netip.Addr
	idleSince atomic.Int64 // in Unix nanoseconds; 0 unless the connection is between two requests
}

// add lists a connection until remove is called.
func (t *Table) add(raw net.Conn, from netip.Addr) *connEntry {
	e := &connEntry{table: t, raw: raw, source: ratelimit.AddressKey(from)}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = make(map[*connEntry]struct{})
	}
	t.entries[e] = struct{}{}
	return e
}

// shedIdle closes the longest idle connections of the address that has the most idle ones.
func (t *Table) shedIdle() (source netip.Addr, closed int) {
	type candidate struct {
		*connEntry
		since int64
	}
	bySource := make(map[netip.Addr][]candidate)
	var idle []candidate
	t.mu.Lock()
	for e := range t.entries {
		if since := e.idleSince.Load(); since != 0 {
			group := append(bySource[e.source], candidate{e, since})
			if bySource[e.source] = group; len(group) > len(idle) {
				source, idle = e.source, group
			}
		}
	}
	t.mu.Unlock()
	if len(idle) <= idleAllowance {
		return source, 0
	}
	slices.SortFunc(idle, func(a, b candidate) int { return cmp.Compare(a.since, b.since) })
	for _, c := range idle[:max(1, len(idle)/idleShedFraction)] {
		if c.idleSince.CompareAndSwap(c.since, 0) {
			c.raw.Close()
			closed++
		}
	}
	return source, closed
}

func (e *connEntry) markIdle(now time.Time) {
	if e != nil {
		e.idleSince.Store(now.UnixNano())
	}
}

func (e *connEntry) markBusy() {
	if e != nil {
		e.idleSince.Store(0)
	}
}

// noteState follows a connection that package http serves.
func (e *connEntry) noteState(state http.ConnState) {
	if state == http.StateIdle {
		e.markIdle(time.Now())
	} else {
		e.markBusy()
	}
}

func (e *connEntry) remove() {
	if e == nil {
		return
	}
	e.table.mu.Lock()
	defer e.table.mu.Unlock()
	delete(e.table.entries, e)
}

// Len returns the number of listed connections.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries)
}
