package watch

import (
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// Subscription delivers the events of one filter to one reader. Only Close and Filter may be
// called by other goroutines than the reader's.
type Subscription struct {
	// The hub's lock guards the fields up to closed. Unless the subscription is live and its
	// queue is empty, wake was called, or is about to be called, or the reader is about to
	// call Next.
	cursor uint64   // all events up to this revision were checked
	queue  []uint64 // positions in the ring of matching events, rising
	live   bool     // queue has every matching event that the hub has delivered after cursor
	links  []uint32 // slots of its topics, sorted
	closed bool

	ready  atomic.Bool // see Ready
	wake   func()
	woken  chan struct{}        // which wake makes ready; nil after SubscribeFunc
	kept   bool                 // Begin has found that the log has all events after cursor; for the reader only
	blocks *history.BlockFilter // of the filter, while the subscription is behind the ring; likewise
	began  uint64               // the registry's revision at Begin, which the hub may not have delivered yet; likewise

	hub    *Hub
	slot   uint32        // in topics.subscriptions
	listed conditionKind // of the names that the filter lists
	filter Filter        // without its list, which links stands for
	base   *topic        // of filter; the topics of listed names are its children
}

// maxQueued is how many events are queued for a subscription. A reader that falls further behind
// searches the ring for its events.
const maxQueued = 128

// logBatch is how many events one Next reads from the log at most. The replica is locked for
// reading meanwhile.
const logBatch = 64

// Wait returns a channel that is ready when Next should be called, because there may be new
// events or the last Next did not read all. Sometimes it is ready although there is nothing.
func (s *Subscription) Wait() <-chan struct{} { return s.woken }

// Ready tells whether Next should be called. A reader of subscriptions that share a channel
// uses it to find those that have woken it.
func (s *Subscription) Ready() bool { return s.ready.Load() }

// Filter returns the filter of the subscription, with its listed names sorted. The list is
// empty once the subscription is closed.
func (s *Subscription) Filter() Filter {
	f := s.filter
	if s.listed == ofNothing {
		return f
	}
	s.hub.mu.Lock()
	names := make([]string, len(s.links))
	for i, slot := range s.links {
		names[i] = s.hub.topics.bySlot.items[slot].text
	}
	s.hub.mu.Unlock()
	if slices.Sort(names); s.listed == ofID {
		f.IDs = names
	} else {
		f.Owners = names
	}
	return f
}

// Next returns the next matching events in order, at most most of them (1 or more). upTo is
// the revision up to which all events were checked. Next does not wait, so it may return no
// events although upTo has grown. The error is a [CompactedError] or ErrClosed.
func (s *Subscription) Next(most int) (events []Event, upTo uint64, err error) {
	return s.NextWithin(Limit{Events: most, Bytes: math.MaxInt})
}

// Limit bounds what one call of NextWithin returns.
type Limit struct {
	Events int  // 1 or more
	Bytes  int  // of their encodings, which may be overestimated
	Strict bool // Bytes applies to the first event, too
}

// ErrTooLarge is returned if the next event exceeds a strict Limit. The subscription stays ready.
var ErrTooLarge = errors.New("the next event is too large")

// reading is the result of one NextWithin.
type reading struct {
	left   Limit
	events []Event
	full   bool // an event was left for its size
}

func (b *reading) wantsMore() bool { return len(b.events) < b.left.Events && !b.full }

// add adds an event of that size, if it fits.
func (b *reading) add(e Event, size int) bool {
	if b.full = size > b.left.Bytes && (len(b.events) > 0 || b.left.Strict); !b.full {
		b.events, b.left.Bytes = append(b.events, e), b.left.Bytes-size
	}
	return !b.full
}

// NextWithin is Next with a limit in bytes.
func (s *Subscription) NextWithin(limit Limit) (events []Event, upTo uint64, err error) {
	if err := s.Begin(); err != nil {
		return nil, 0, err
	}
	b := reading{left: limit}
	upTo, ok, err := s.fromRing(&b)
	if ok || err != nil {
		s.blocks = nil
	} else {
		upTo, err = s.fromLog(&b, upTo)
	}
	if b.full && len(b.events) == 0 {
		err = ErrTooLarge
	}
	return b.events, upTo, err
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
	s.kept, s.began = true, s.hub.cfg.Revision()
	return nil
}

func (s *Subscription) position() uint64 {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return s.cursor
}

// fromRing reads the next events from the ring. If only the log has them, ok is false and upTo is
// the cursor.
func (s *Subscription) fromRing(b *reading) (upTo uint64, ok bool, err error) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || s.closed {
		return s.cursor, false, ErrClosed
	}
	s.ready.Store(false)
	if len(s.queue) > 0 && s.queue[0] < h.ring.dropped {
		s.fallBehind()
	}
	switch {
	case s.live:
		s.fromQueue(b)
		return s.cursor, true, nil
	case s.cursor < h.ring.floor, h.revision <= s.cursor && s.cursor < s.began:
		return s.cursor, false, nil
	}
	i := h.ring.indexAfter(s.cursor)
	for ; i < h.ring.count && b.wantsMore(); i++ {
		e := h.ring.at(i)
		if !s.addMatch(b, e, s.judge(e.Event)) {
			break
		}
		s.cursor = e.Revision
	}
	s.finishRead(h.revision, i == h.ring.count)
	return s.cursor, true, nil
}

// fromQueue reads the next events of a live subscription. The caller holds the lock.
func (s *Subscription) fromQueue(b *reading) {
	ring, n := &s.hub.ring, min(b.left.Events, len(s.queue))
	if n > 0 {
		b.events = make([]Event, 0, n)
	}
	for i, position := range s.queue[:n] {
		if e := ring.atPosition(position); !s.addMatch(b, e, s.judgeQueued(e.Event)) {
			n = i
			break
		}
	}
	if s.queue = slices.Delete(s.queue, 0, n); len(s.queue) > 0 {
		s.cursor = ring.atPosition(s.queue[0]).Revision - 1
		s.wakeReader()
		return
	}
	if cap(s.queue) > maxQueued/16 {
		s.queue = nil // a burst leaves no memory behind
	}
	s.cursor = max(s.cursor, s.hub.revision)
}

// addMatch adds an event of the ring if it matches, and encodes it if that was not done
// yet, because nobody waited for it when it came. It returns false if the event does not fit. The
// caller holds the lock.
func (s *Subscription) addMatch(b *reading, e *Event, v verdict) bool {
	if !v.matches {
		return true
	}
	if visible := s.filter.visiblePart(e.Event); visible != e.Event {
		e = &Event{Event: visible} // rare, so its encoding is not shared
		if s.needsRaw() {
			e.Raw = s.hub.cfg.Encode(visible)
		}
	}
	if e.Raw == nil && s.needsRaw() {
		e.Raw = s.hub.cfg.Encode(e.Event)
		s.hub.ring.bytes += len(e.Raw) - unencoded
	}
	if !s.needsRaw() {
		return b.add(e.as(v), bareSize)
	}
	return b.add(e.as(v), len(e.Raw))
}

// bareSize is about the size of an encoded event without the address, tags and meta of a lease.
const bareSize = 256

// mostSize returns about the largest size that the encoding of an event can have.
func mostSize(e *history.Event) int {
	const escaped = len(`\u0000`)
	size := 0
	for _, l := range []*lease.Lease{e.Lease, e.Before} {
		if l == nil || l == e.Before && e.EndRecord == nil { // an end record has the texts of Before
			continue
		}
		size += len(l.Spec.Address) + len(l.Spec.Service) + len(l.Spec.Owner) + len(l.Spec.Person.Profile)
		for _, tag := range l.Spec.Tags {
			size += len(tag)
		}
		for _, p := range l.Spec.Meta {
			size += len(p.Key) + len(p.Value)
		}
	}
	return bareSize + escaped*size
}

// judge matches an event with the filter. The caller holds the lock.
func (s *Subscription) judge(e *history.Event) verdict { return s.filter.judge(e, s.listed, s.lists) }

// judgeQueued is judge for an event that the index has matched. Unless the event has two owners,
// its name is known to be listed, which saves searching a list that is seldom in the CPU's cache.
func (s *Subscription) judgeQueued(e *history.Event) verdict {
	if e.Before != nil && e.Lease != nil && e.Before.Spec.Owner != e.Lease.Spec.Owner {
		return s.judge(e)
	}
	return s.filter.judge(e, s.listed, func(string) bool { return true })
}

func (s *Subscription) needsRaw() bool { return !s.filter.all && s.filter.View == ViewLeases }

// fromLog reads the next events from the event log, for a subscription that is behind the ring.
func (s *Subscription) fromLog(b *reading, after uint64) (upTo uint64, err error) {
	h := s.hub
	found, known, kept := s.readLog(after)
	if !kept {
		_, oldest, _ := h.cfg.Log(after, 0)
		return after, &CompactedError{After: after, Oldest: oldest}
	}
	var verdicts []verdict
	h.mu.Lock()
	if s.closed { // its list is gone, so it would skip events
		h.mu.Unlock()
		return after, ErrClosed
	}
	i := 0
	for ; i < len(found) && b.wantsMore(); i++ {
		if v := s.judge(&found[i]); v.matches {
			size := bareSize
			if s.needsRaw() {
				size = mostSize(&found[i])
			}
			if !b.add(Event{Event: s.filter.visiblePart(&found[i])}, size) {
				break
			}
			verdicts = append(verdicts, v)
		}
		s.cursor = max(s.cursor, found[i].Revision)
	}
	if i == len(found) && known <= after {
		s.began = 0 // a restore has taken the registry back
	}
	s.finishRead(known, i == len(found))
	if s.live {
		s.blocks = nil
	}
	upTo = s.cursor
	h.mu.Unlock()
	for i, e := range b.events {
		if s.needsRaw() {
			e.Raw = h.cfg.Encode(e.Event)
		}
		b.events[i] = e.as(verdicts[i])
	}
	return upTo, nil
}

// readLog returns events after a revision, among which are all that match up to the revision known.
func (s *Subscription) readLog(after uint64) (events []history.Event, known uint64, kept bool) {
	cfg := &s.hub.cfg
	if cfg.Sift != nil && !s.filter.all {
		if s.blocks == nil {
			f := s.Filter()
			s.blocks = f.BlockFilter()
		}
		return cfg.Sift(s.blocks, after, logBatch)
	}
	known = cfg.Revision() // read before the log, so that the log has all events up to it
	if events, _, kept = cfg.Log(after, logBatch); len(events) == logBatch {
		known = events[logBatch-1].Revision
	}
	return events, known, kept
}

// finishRead ends a search. all says that all events up to revision known were checked. If the hub
// has no newer ones, and the registry had none at Begin, the subscription becomes live. Otherwise
// its reader has to call Next again.
func (s *Subscription) finishRead(known uint64, all bool) {
	if all {
		s.cursor = max(s.cursor, known)
	}
	if s.live = all && max(s.hub.revision, s.began) <= s.cursor && !s.hub.closed; !s.live {
		s.wakeReader()
	}
}

func (s *Subscription) wakeReader() {
	s.ready.Store(true)
	s.wake()
}

// sleepers are the wake functions of subscriptions that have to be woken. They are called after the
// hub's lock was released: their readers need that lock first, and would all wait for it.
type sleepers []func()

func (w *sleepers) add(s *Subscription) {
	s.ready.Store(true)
	*w = append(*w, s.wake)
}

func (w sleepers) wakeAll() {
	for _, wake := range w {
		wake()
	}
}

// enqueue queues the newest event of the ring, which matches. The caller holds the lock.
func (s *Subscription) enqueue(position, revision uint64, w *sleepers) {
	switch n := len(s.queue); {
	case !s.live, revision <= s.cursor, n > 0 && s.queue[n-1] == position:
	case n == maxQueued:
		s.fallBehind()
	case n == 0:
		s.cursor = revision - 1
		w.add(s)
		fallthrough
	default:
		s.queue = append(s.queue, position)
	}
}

// fallBehind makes the reader search for the events after the cursor.
func (s *Subscription) fallBehind() { s.live, s.queue = false, nil }

// Close ends the subscription. It may be called again, and by any goroutine.
func (s *Subscription) Close() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	h.topics.leave(s)
	s.wakeReader()
}
