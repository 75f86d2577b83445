package watch

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/notify"
	"github.com/rollcall/rollcall/registry"
)

// Event is an event for one subscription. Its parts are shared and must not be changed.
type Event struct {
	*registry.Event
	Raw    []byte // the encoded event, with leaves_filter if Leaves is true; see Everything
	Leaves bool   // the lease is still live, but does not match the filter any more
}

const leavesMember = `,"leaves_filter":true}`

// withLeavesFilter returns the event with Leaves set, and with leaves_filter as the last member of its
// encoded object.
func (e Event) withLeavesFilter() Event {
	raw := make([]byte, 0, len(e.Raw)+len(leavesMember))
	raw = append(raw, e.Raw[:len(e.Raw)-1]...)
	return Event{e.Event, append(raw, leavesMember...), true}
}

// Filter selects the events of a subscription. An event matches if all conditions are true for
// its lease before the event or after it.
type Filter struct {
	NS      string // the namespace; "" does not match all
	Service string // "" for any
	ID      string // "" for any
	Prefix  string // beginning of the id
	Tags    []string
	IDs     []string // the id is one of these; empty for any. Use either ID or IDs.
	Owners  []string // the owner is one of these; empty for any
	View    View

	all bool // matches every event; the other fields are ignored
}

// View says what a subscription reports about the leases that match its filter.
type View uint8

// The views.
const (
	ViewLeases View = iota // every event
	ViewOwners             // an owner of Filter.Owners comes online or goes offline
	ViewCount              // the numbers of leases and owners of Filter.Service, or of the namespace
)

// Everything returns a filter that matches all events of all namespaces, for a reader that
// serves many clients. Its events have Raw only if another subscription had them encoded.
func Everything() Filter { return Filter{all: true} }

// Match tells whether an event matches the filter. leaves is true if the lease is still live,
// but does not match after the event.
func (f *Filter) Match(e *registry.Event) (matches, leaves bool) {
	if f.all {
		return true, false
	}
	if e.NS != f.NS || f.ID != "" && e.ID != f.ID || !strings.HasPrefix(e.ID, f.Prefix) {
		return false, false
	}
	if f.matchesLease(e.Lease) {
		return true, false
	}
	matches = f.matchesLease(e.Before)
	return matches, matches && e.Lease != nil
}

// matchesLease checks the conditions that an event can change, for a lease that may be nil.
func (f *Filter) matchesLease(l *registry.Lease) bool {
	if l == nil || f.Service != "" && l.Spec.Service != f.Service {
		return false
	}
	for _, tag := range f.Tags {
		if !slices.Contains(l.Spec.Tags, tag) {
			return false
		}
	}
	return true
}

// Subscription delivers the events of one filter to one reader. Only Close may be called by
// other goroutines than the reader's.
type Subscription struct {
	hub    *Hub
	filter Filter
	group  *group
	kept   bool          // Begin has found that the log has all events after cursor; for the reader only
	wake   chan struct{} // of capacity 1

	// The hub's lock guards the fields below. If a subscription is not idle, then wake is
	// ready, or the goroutine that ended its idleness is about to make it ready, or the
	// reader is about to call Next.
	cursor uint64 // all events up to this revision were checked
	idle   bool   // no event that the hub has delivered after cursor can match
	at     int    // index in group.idle
	closed bool
}

// logBatch is how many events one Next reads from the log at most. The replica is locked for
// reading meanwhile.
const logBatch = 64

// Wait returns a channel that is ready when Next should be called, because there may be new
// events or the last Next did not read all. Sometimes it is ready although there is nothing.
func (s *Subscription) Wait() <-chan struct{} { return s.wake }

// Next returns the next matching events in order, at most most of them (1 or more). upTo is
// the revision up to which all events were checked. Next does not wait, so it may return no
// events although upTo has grown. The error is a [CompactedError] or ErrClosed.
func (s *Subscription) Next(most int) (events []Event, upTo uint64, err error) {
	if err := s.Begin(); err != nil {
		return nil, 0, err
	}
	events, upTo, ok, err := s.fromRing(most)
	if ok || err != nil {
		return events, upTo, err
	}
	return s.fromLog(most, upTo)
}

// Begin checks once that the event log still has all events after the cursor. So a client with
// an old revision gets the same answer from every node, even if the ring of one node still has
// the events. The error is a [CompactedError]. The first Next calls Begin if the reader has
// not.
func (s *Subscription) Begin() error {
	if s.kept {
		return nil
	}
	after := s.position()
	_, oldest, kept := s.hub.cfg.Log(after, 0)
	if !kept {
		return &CompactedError{After: after, Oldest: oldest}
	}
	s.kept = true
	return nil
}

func (s *Subscription) position() uint64 {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return s.cursor
}

// fromRing reads the next events from the ring. If the ring does not reach back to the cursor,
// ok is false and upTo is the cursor.
func (s *Subscription) fromRing(most int) (events []Event, upTo uint64, ok bool, err error) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.closed || s.closed:
		return nil, s.cursor, false, ErrClosed
	case s.idle:
		s.cursor = max(s.cursor, h.revision)
		return nil, s.cursor, true, nil
	case s.cursor < h.ring.floor:
		return nil, s.cursor, false, nil
	}
	i := h.ring.indexAfter(s.cursor)
	for ; i < h.ring.count && len(events) < most; i++ {
		e := h.ring.at(i)
		if matches, _ := s.filter.Match(e.Event); matches {
			events = s.appendMatch(events, *h.ensureEncoded(e, &s.filter))
		}
		s.cursor = e.Revision
	}
	s.finishRead(h.revision, i == h.ring.count)
	return events, s.cursor, true, nil
}

// ensureEncoded encodes an event of the ring if that was not done yet, because nobody waited for it
// when it came. Everything needs no encoding. The caller holds the lock.
func (h *Hub) ensureEncoded(e *Event, f *Filter) *Event {
	if e.Raw == nil && !f.all {
		e.Raw = h.cfg.Encode(e.Event)
		h.ring.bytes += len(e.Raw) - unencoded
	}
	return e
}

// appendMatch appends an event if it matches.
func (s *Subscription) appendMatch(events []Event, e Event) []Event {
	matches, leaves := s.filter.Match(e.Event)
	if leaves {
		e = e.withLeavesFilter()
	}
	if matches {
		events = append(events, e)
	}
	return events
}

// fromLog reads the next events from the event log, for a subscription that is behind the ring.
func (s *Subscription) fromLog(most int, after uint64) (events []Event, upTo uint64, err error) {
	h := s.hub
	known := h.cfg.Revision() // read before the log, so that the log has all events up to it
	found, oldest, kept := h.cfg.Log(after, logBatch)
	if !kept {
		return nil, after, &CompactedError{After: after, Oldest: oldest}
	}
	upTo = after
	i := 0
	for ; i < len(found) && len(events) < most; i++ {
		e := &found[i]
		if matches, _ := s.filter.Match(e); matches {
			events = s.appendMatch(events, h.newLoggedEvent(e, &s.filter))
		}
		upTo = e.Revision
	}
	all := i == len(found) && len(found) < logBatch
	h.mu.Lock()
	defer h.mu.Unlock()
	s.cursor = max(s.cursor, upTo)
	s.finishRead(known, all)
	return events, s.cursor, nil
}

// newLoggedEvent returns an event of the log as an Event, encoded if the filter needs that.
func (h *Hub) newLoggedEvent(e *registry.Event, f *Filter) Event {
	if f.all {
		return Event{Event: e}
	}
	return Event{Event: e, Raw: h.cfg.Encode(e)}
}

// finishRead ends a read. all says that all events up to revision known were checked. If the hub
// has no newer ones, the subscription becomes idle, else its reader has to call Next again.
func (s *Subscription) finishRead(known uint64, all bool) {
	if all {
		s.cursor = max(s.cursor, known)
	}
	if all && s.hub.revision <= s.cursor && !s.closed && !s.hub.closed {
		s.group.addIdle(s)
		return
	}
	notify.Wake(s.wake)
}

// endIdle ends the idleness of a subscription, because an event after revision seen may match.
// The caller has to wake the reader.
func (s *Subscription) endIdle(seen uint64) {
	s.cursor, s.idle = max(s.cursor, seen), false
}

// Close ends the subscription. It may be called again, and by any goroutine.
func (s *Subscription) Close() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	if s.idle {
		s.group.removeIdle(s)
	}
	h.topics.leave(s.group)
	h.subscriptions--
	notify.Wake(s.wake)
}
