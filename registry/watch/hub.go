// Package watch hands the ordered events of a registry to many subscribers.
//
// Subscribers pull. A [Subscription] is a filter and a cursor, which is the revision up to
// which all events were checked. It hardly grows if its reader is slow. The [Hub] keeps a
// ring of the newest events, each encoded once for all subscriptions. A subscription that is
// behind the ring reads the event log of the registry, and one that is behind the log gets
// ErrCompacted. So within one subscription no event is skipped, repeated or out of order.
//
// The hub indexes the filters, so an event costs in proportion to the subscriptions that it
// matches. It queues the event for each of them, and their readers look at no other events.
//
// A [Listener] waits for new messages in the mailboxes of any number of ids.
//
// Hub.Publish is called while the replica is locked, and only stores the events. Hub.Run
// encodes them and wakes the subscriptions that they match. The package starts no
// goroutine: the owner of the hub calls Run in one. It reads no clock, and does not know how
// events are encoded.
package watch

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// Config configures a Hub. Fields that are zero take their default.
type Config struct {
	// Encode returns an event as one JSON object without a line break. It is called once
	// for each event of the ring, and for each event that a subscription reads from the
	// log. The hub is locked during the call only for events that nobody waited for when
	// they came.
	Encode func(*history.Event) []byte
	// Log returns the first events after a revision, at most limit of them (0 or more), and
	// the revision of the oldest kept event. kept is false if an event after that revision
	// is no longer kept.
	Log func(after uint64, limit int) (events []history.Event, oldest uint64, kept bool)
	// Sift is history.Reader.FilterEvents, which skips most events that a subscription does not match.
	// Without it, a subscription that is behind the ring reads every event from Log.
	Sift func(sv *history.BlockFilter, after uint64, limit int) (events []history.Event, upTo uint64, kept bool)
	// Revision returns a revision that the registry has applied. Log must know
	// all events up to it.
	Revision func() uint64

	// Ring is how many of the newest events are kept encoded. With more events, slower
	// readers can share the encoding; each takes about 2 KiB. Default 4,096.
	Ring int
	// RingBytes limits the encoded size of these events. Default 16 MiB.
	RingBytes int
	// Subscriptions limits the number of subscriptions; each takes about 400 bytes, and
	// 1 KiB more while its reader is behind. Default 65,536.
	Subscriptions int
	// Names limits the names in Filter.IDs and Filter.Owners of all subscriptions together;
	// each takes about 15 bytes. Default [DefaultNames].
	Names int
	// Topics limits the different names and other conditions of all subscriptions, and one
	// namespace may have half as many; each takes about 200 bytes and its text. Only a filter
	// whose list adds topics is refused for it. Default 1,048,576.
	Topics int
	// Bells limits the number of bells of all listeners together; each takes about 250
	// bytes. Default 1,048,576.
	Bells int
}

// The defaults of Config.RingBytes, Config.Names, Config.Topics and Config.Bells.
const (
	DefaultRingBytes = 16 << 20
	DefaultNames     = 1 << 23
	DefaultTopics    = 1 << 20
	DefaultBells     = 1 << 20
)

func (c *Config) fill() error {
	if c.Encode == nil || c.Log == nil || c.Revision == nil {
		return errors.New("watch: want Encode, Log and Revision")
	}
	for _, f := range []struct {
		field     *int
		otherwise int
	}{
		{&c.Ring, 4096},
		{&c.RingBytes, DefaultRingBytes},
		{&c.Subscriptions, 65_536},
		{&c.Names, DefaultNames},
		{&c.Topics, DefaultTopics},
		{&c.Bells, DefaultBells},
	} {
		if *f.field == 0 {
			*f.field = f.otherwise
		}
		if *f.field < 0 {
			return errors.New("watch: a limit is negative")
		}
	}
	return nil
}

var (
	// ErrCompacted is returned when an event after the requested revision is no longer
	// kept. The error is a [CompactedError].
	ErrCompacted = errors.New("compacted")
	// ErrTooMany is returned when a limit of subscriptions, names, topics or bells is reached.
	ErrTooMany = errors.New("this node has too many watches")
	// ErrClosed is returned when the hub or the subscription was closed.
	ErrClosed = errors.New("closed")
)

// CompactedError says how far back events are kept. It is an ErrCompacted.
type CompactedError struct {
	After  uint64 // the requested revision
	Oldest uint64 // the revision of the oldest kept event
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("compacted: not every event after revision %d is kept, the oldest is %d", e.After, e.Oldest)
}

// Is makes every CompactedError an ErrCompacted.
func (e *CompactedError) Is(target error) bool { return target == ErrCompacted }

// Hub distributes events to subscriptions. All methods may be called concurrently.
type Hub struct {
	cfg    Config
	intake *intake
	bells  *bells
	roused sleepers // memory that Run reuses for each batch

	// mu guards the fields below, and the cursor of every subscription. It is not held
	// while Config.Log or Config.Revision runs, since these lock the replica.
	mu       sync.Mutex
	ring     ring
	revision uint64 // every event up to it was delivered
	topics   topics
	closed   bool
}

// New returns a hub, or an error if the configuration is incomplete. Subscriptions read from
// the event log until Run is called.
func New(c Config) (*Hub, error) {
	if err := c.fill(); err != nil {
		return nil, err
	}
	return &Hub{
		cfg: c, intake: newIntake(c.Ring), bells: newBells(c.Bells),
		ring: newRing(c.Ring, c.RingBytes), topics: newTopics(),
	}, nil
}

// Listen returns a listener without bells. The caller has to close it.
func (h *Hub) Listen() *Listener { return h.bells.newListener() }

// ListenFunc is Listen for a caller that keeps no goroutine waiting. Instead of making the
// listener's channel ready, the hub calls wake, which must not block or call the hub.
func (h *Hub) ListenFunc(wake func()) *Listener { return &Listener{bells: h.bells, wake: wake} }

// Publish adds the events of an entry and rings for its mailboxes. Call it for every entry in
// order, while the replica is locked. It does not wait. The events must not be changed
// afterwards.
func (h *Hub) Publish(out *registry.Outcome) {
	h.intake.addEvents(out.Events, out.Revision)
	h.bells.ringBells(out.Mail)
	h.bells.ringBells(out.Locks)
}

// Reset says that the replica was replaced by one with that revision, so that events in
// between were not published. Like Publish it does not wait.
func (h *Hub) Reset(revision uint64) {
	h.intake.discardEvents(revision)
	h.bells.ringAllBells()
}

// Run delivers published events until ctx ends. Call it once.
func (h *Hub) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.intake.nudge:
			h.deliver(h.intake.takeBatch())
		}
	}
}

// deliver adds a batch to the ring and wakes the subscriptions that it matches.
func (h *Hub) deliver(b batch) {
	w := h.addToRing(&b, h.newRingEvents(&b))
	w.wakeAll()
	clear(w)
	h.roused = w[:0]
}

// addToRing adds a batch to the ring and returns the subscriptions that have to be woken.
func (h *Hub) addToRing(b *batch, ready []Event) sleepers {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := h.roused
	if b.broken {
		h.restartRing(b, &w)
	}
	for i := range ready {
		h.ring.addNewest(ready[i])
		position := h.ring.dropped + uint64(h.ring.count) - 1
		enqueue := func(t *topic) {
			for _, slot := range t.members {
				if s := h.topics.subscriptions.items[slot]; s != nil {
					s.enqueue(position, ready[i].Revision, &w)
				}
			}
		}
		enqueue(h.topics.root)
		h.topics.visitMatching(ready[i].Event, enqueue)
	}
	h.revision = max(h.revision, b.upTo)
	return w
}

// newRingEvents returns the events of a batch for the ring. It encodes those that a subscription waits
// for. The others are encoded when they are first read.
func (h *Hub) newRingEvents(b *batch) []Event {
	ready := make([]Event, len(b.events))
	for i := range b.events {
		e := &b.events[i]
		if ready[i].Event = e; e.OwnerFirst || e.OwnerLast || e.OwnerStatus {
			ready[i].owners = new(ownerEncodings)
		}
	}
	for _, i := range h.findAwaited(b.events) {
		ready[i].Raw = h.cfg.Encode(&b.events[i])
	}
	return ready
}

// findAwaited returns the indexes of the events whose encoding a subscription needs.
func (h *Hub) findAwaited(events []history.Event) (list []int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range events {
		awaited := false
		h.topics.visitMatching(&events[i], func(t *topic) { awaited = awaited || t.needRaw > 0 })
		if awaited {
			list = append(list, i)
		}
	}
	return list
}

// restartRing empties the ring, because events are missing before a batch, and wakes all
// subscriptions, since each may have missed an event.
func (h *Hub) restartRing(b *batch, w *sleepers) {
	floor := b.upTo
	if len(b.events) > 0 {
		floor = b.events[0].Revision - 1
	}
	h.ring.emptyRing(floor)
	h.interruptAll(w)
}

// interruptAll makes all live subscriptions search for their next events. The caller holds the
// lock.
func (h *Hub) interruptAll(w *sleepers) {
	for _, s := range h.topics.subscriptions.items {
		if s == nil || !s.live {
			continue
		}
		if len(s.queue) == 0 {
			s.cursor = max(s.cursor, h.revision)
			w.add(s)
		}
		s.fallBehind()
	}
}

// Subscribe returns a subscription to the events after a revision, which the replica must have
// applied. Next may be called at once. The caller has to close the subscription. The error is
// ErrTooMany or ErrClosed, or says which fields of the filter exclude each other.
func (h *Hub) Subscribe(f Filter, after uint64) (*Subscription, error) {
	return h.SubscribeOn(make(chan struct{}, 1), f, after)
}

// SubscribeOn is Subscribe for a reader of several subscriptions. They share wake, a channel of
// capacity 1. When it is ready, the reader has to call Next of each that is Ready.
func (h *Hub) SubscribeOn(wake chan struct{}, f Filter, after uint64) (*Subscription, error) {
	s, err := h.SubscribeFunc(func() { notify.Wake(wake) }, f, after)
	if err == nil {
		s.woken = wake
	}
	return s, err
}

// SubscribeFunc is SubscribeOn for a reader that keeps no goroutine waiting. Instead of making a
// channel ready, the hub calls wake, which must not block or call the hub.
func (h *Hub) SubscribeFunc(wake func(), f Filter, after uint64) (*Subscription, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	kind, names := f.list()
	s := &Subscription{hub: h, filter: f.withoutList(), listed: kind, wake: wake, cursor: after}
	h.mu.Lock()
	defer h.mu.Unlock()
	t := &h.topics
	switch {
	case h.closed:
		return nil, ErrClosed
	case t.open >= h.cfg.Subscriptions:
		return nil, fmt.Errorf("%w: %d are open", ErrTooMany, t.open)
	case t.names+len(names) > h.cfg.Names:
		return nil, fmt.Errorf("%w: their filters already name %d ids and owners, and the limit is %d", ErrTooMany, t.names, h.cfg.Names)
	}
	before := t.bySlot.len()
	t.join(s, names)
	if now := t.bySlot.len(); len(names) > 0 && now > before && (now > h.cfg.Topics || t.byNamespace[f.NS] > h.cfg.Topics/2) {
		t.leave(s)
		return nil, fmt.Errorf("%w: their filters have too many distinct ids, owners and other conditions", ErrTooMany)
	}
	s.wakeReader()
	return s, nil
}

// Close ends all subscriptions. It wakes their readers, and Next returns ErrClosed. Publish may
// still be called.
func (h *Hub) Close() {
	var w sleepers
	defer func() { w.wakeAll() }()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.interruptAll(&w)
}
