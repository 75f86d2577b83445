package watch

import (
	"slices"
	"sort"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry/history"
)

// intake collects published events until Run takes them. Its lock is held for moments only,
// because put is called while the replica is locked.
type intake struct {
	nudge chan struct{} // ready when there is a batch to take
	most  int           // events that wait; for moments there may be twice as many

	mu   sync.Mutex // guards next
	next batch
}

// batch is what was published since the batch before.
type batch struct {
	events []history.Event
	upTo   uint64 // revision of the registry after these events
	broken bool   // events are missing before these
}

func newIntake(most int) *intake {
	return &intake{nudge: make(chan struct{}, 1), most: most, next: batch{broken: true}}
}

// addEvents adds events and the revision after them. If Run does not keep up, it drops the oldest
// events, which subscriptions then read from the log.
func (in *intake) addEvents(events []history.Event, upTo uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(events) == 0 && upTo == in.next.upTo {
		return
	}
	in.next.upTo = upTo
	in.next.events = append(in.next.events, events...)
	if n := len(in.next.events); n > 2*in.most {
		in.next.events = slices.Clone(in.next.events[n-in.most:])
		in.next.broken = true
	}
	notify.Wake(in.nudge)
}

// discardEvents drops the waiting events, because the registry was replaced by one with that
// revision.
func (in *intake) discardEvents(revision uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.next = batch{upTo: revision, broken: true}
	notify.Wake(in.nudge)
}

// takeBatch returns the waiting batch and begins a new one.
func (in *intake) takeBatch() batch {
	in.mu.Lock()
	defer in.mu.Unlock()
	b := in.next
	in.next = batch{upTo: b.upTo}
	return b
}

// ring keeps the newest events. It has all events after floor. The hub's lock guards it.
type ring struct {
	events []Event // a ring buffer that begins at first
	first  int
	count  int
	bytes  int    // encoded size of all events
	most   int    // limit of bytes
	floor  uint64 // revision after which no event is missing
	// dropped counts the events that have left the ring. The position of an event is its index
	// plus dropped, and never changes.
	dropped uint64
}

// beyondAll is the floor of a ring that has had no events yet.
const beyondAll = 1<<64 - 1

func newRing(events, bytes int) ring {
	return ring{events: make([]Event, events), most: bytes, floor: beyondAll}
}

func (r *ring) at(i int) *Event { return &r.events[(r.first+i)%len(r.events)] }

func (r *ring) atPosition(position uint64) *Event { return r.at(int(position - r.dropped)) }

// unencoded is the number of bytes that an event counts before it is encoded, which is about
// its encoded size.
const unencoded = 512

func (e *Event) weight() int {
	if e.Raw == nil {
		return unencoded
	}
	return len(e.Raw)
}

// addNewest adds the newest event, and removes the oldest ones if there is no room for it.
func (r *ring) addNewest(e Event) {
	for r.count > 0 && (r.count == len(r.events) || r.bytes+e.weight() > r.most) {
		r.dropOldest()
	}
	*r.at(r.count) = e
	r.count++
	r.bytes += e.weight()
}

func (r *ring) dropOldest() {
	old := r.at(0)
	r.floor = old.Revision
	r.bytes -= old.weight()
	*old = Event{}
	r.first = (r.first + 1) % len(r.events)
	r.count--
	r.dropped++
}

// emptyRing empties the ring. From then on it has all events after floor.
func (r *ring) emptyRing(floor uint64) {
	for r.count > 0 {
		r.dropOldest()
	}
	r.floor = floor
}

// indexAfter returns the index of the first event after a revision.
func (r *ring) indexAfter(revision uint64) int {
	return sort.Search(r.count, func(i int) bool { return r.at(i).Revision > revision })
}
