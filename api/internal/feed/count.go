package feed

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/watch"
)

const (
	// sampleEvery is the time between two samples of the watched counts.
	sampleEvery = 250 * time.Millisecond
	// samplesPerView is how many counts are read while the replica is locked once.
	samplesPerView = 1024
	// maxCheckedEvents is how many events of its subject a long poll looks through for a change of its count.
	maxCheckedEvents = 256
)

// counts serves the view count. While it has viewers, one goroutine samples their counts from the
// replica. So events cost it nothing, it cannot fall behind the event log, and all viewers of a
// count share one read and one encoding.
type counts struct {
	node       backend.Node
	maxViewers int

	mu       sync.Mutex // guards the fields below; it is taken before the replica's lock
	counters map[subject]*counter
	viewers  int
	stop     chan struct{} // ends the goroutine; nil without counters
}

// subject is what is counted: a service, or with the service "" a namespace.
type subject struct {
	ns, service string
	personal    bool // only the room of that name
}

func (of subject) count(replica *registry.Replica) presence.Count {
	if of.personal {
		return replica.Presence().RoomCount(of.ns, of.service)
	}
	return replica.Presence().Count(of.ns, of.service)
}

// counter has the viewers of one subject.
type counter struct {
	subject
	latest  atomic.Pointer[sample] // the last sample that was published
	checked atomic.Uint64          // revision of the last sample, stored after latest

	// counts.mu guards the fields below.
	viewers map[*viewer]struct{}
	resend  bool // a viewer may have other numbers than latest, so the next sample is published
}

// sample is a count at a revision.
type sample struct {
	presence.Count
	revision   uint64
	json, cbor func() []byte
}

func newSample(count presence.Count, revision uint64) *sample {
	event := wire.CountEvent{Revision: revision, Type: wire.EventCount, Leases: count.Leases, Owners: count.Owners}
	return &sample{
		Count: count, revision: revision,
		json: sync.OnceValue(func() []byte { return Encode(event, false) }),
		cbor: sync.OnceValue(func() []byte { return Encode(event, true) }),
	}
}

func newCounts(node backend.Node, maxViewers int) *counts {
	return &counts{node: node, maxViewers: maxViewers, counters: make(map[subject]*counter)}
}

// open adds a viewer. It reads the replica itself, so that its first count includes the writes
// that its client has made.
func (cs *counts) open(r *Request) (Feed, uint64, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.viewers >= cs.maxViewers {
		return nil, 0, fmt.Errorf("%w: %d watches of counts are open", backend.ErrOverloaded, cs.viewers)
	}
	of := subject{ns: strings.Clone(r.Filter.NS), service: strings.Clone(r.Filter.Service), personal: r.Filter.Personal}
	var now *sample
	changed := true
	cs.node.View(func(replica *registry.Replica, _ time.Duration) {
		now = newSample(of.count(replica), replica.Revision())
		changed = !r.Polled || mayHaveChanged(replica, &r.Filter, r.After)
	})
	c := cs.counterOf(of, now)
	v := &viewer{counts: cs, counter: c, wake: r.Wake, woken: r.woken, cbor: r.CBOR, seen: c.latest.Load(), sent: now.Count, upTo: now.revision}
	switch {
	case changed && r.Paced:
		v.sent, v.upTo = unknown, r.After
	case changed:
		v.first = now
		v.wakeReader()
	}
	c.resend = c.resend || v.sent != v.seen.Count
	c.viewers[v] = struct{}{}
	cs.viewers++
	return v, now.revision, nil
}

// mayHaveChanged tells whether a lease may have entered or left a filter after a revision.
func mayHaveChanged(replica *registry.Replica, f *watch.Filter, after uint64) bool {
	events, upTo, kept := replica.History().FilterEvents(f.BlockFilter(), after, maxCheckedEvents)
	return !kept || upTo < replica.Revision() || slices.ContainsFunc(events, func(e history.Event) bool {
		matches, _ := f.Match(&e)
		if !matches || e.Before == nil || e.EndRecord != nil {
			return matches
		}

		was, is := e.Before, e.Lease
		return was.Spec.Service != is.Spec.Service || f.Personal && was.IsPersonal() != is.IsPersonal()
	})
}

// counterOf returns the counter of a subject, or adds one that begins with a sample. The caller
// holds mu.
func (cs *counts) counterOf(of subject, first *sample) *counter {
	c := cs.counters[of]
	if c == nil {
		c = &counter{subject: of, viewers: make(map[*viewer]struct{})}
		c.latest.Store(first)
		cs.counters[of] = c
	}
	if cs.stop == nil {
		cs.stop = make(chan struct{})
		go cs.run(cs.stop)
	}
	return c
}

// run samples all counts until the last viewer closes stop.
func (cs *counts) run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(sampleEvery):
		}
		cs.mu.Lock()
		all := slices.Collect(maps.Values(cs.counters))
		cs.mu.Unlock()
		for some := range slices.Chunk(all, samplesPerView) {
			cs.sample(some)
		}
	}
}

// sample reads some counts, and wakes the viewers of those that have changed.
func (cs *counts) sample(some []*counter) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var changed []*counter
	cs.node.View(func(replica *registry.Replica, _ time.Duration) {
		for _, c := range some {
			if count := c.count(replica); c.resend || count != c.latest.Load().Count {
				c.latest.Store(newSample(count, replica.Revision()))
				c.resend, changed = false, append(changed, c)
			}
			c.checked.Store(replica.Revision())
		}
	})
	for _, c := range changed {
		for v := range c.viewers {
			v.wakeReader()
		}
	}
}

// unknown differs from every count.
var unknown = presence.Count{Leases: -1}

// viewer is the feed of one watch of a count.
type viewer struct {
	counts  *counts
	counter *counter
	wake    func()
	woken   chan struct{}
	ready   atomic.Bool
	cbor    bool

	// Only the reader uses the fields below.
	first *sample        // to be sent before any other; nil once it was
	seen  *sample        // the last value of counter.latest that was looked at
	sent  presence.Count // the numbers that the client has after first
	upTo  uint64
}

func (v *viewer) wakeReader() {
	v.ready.Store(true)
	v.wake()
}

func (*viewer) Begin() error            { return nil }
func (v *viewer) Wait() <-chan struct{} { return v.woken }
func (v *viewer) Ready() bool           { return v.ready.Load() }

func (v *viewer) Filter() watch.Filter {
	return watch.Filter{NS: v.counter.ns, Service: v.counter.service, View: watch.ViewCount, Personal: v.counter.personal}
}

func (v *viewer) Next(watch.Limit) ([]Event, uint64, error) {
	v.ready.Store(false)
	checked := v.counter.checked.Load() // before latest, which is then at least as new
	latest := v.counter.latest.Load()
	if first := v.first; first != nil {
		if v.first = nil; latest != v.seen {
			v.wakeReader()
		}
		return v.eventsOf(first), v.upTo, nil
	}
	var events []Event
	if latest != v.seen && latest.Count != v.sent {
		events, v.sent = v.eventsOf(latest), latest.Count
	}
	if v.seen = latest; v.sent == latest.Count {
		v.upTo = max(v.upTo, checked, latest.revision)
	}
	return events, v.upTo, nil
}

func (v *viewer) eventsOf(s *sample) []Event {
	encoded := s.json
	if v.cbor {
		encoded = s.cbor
	}
	return []Event{{s.revision, wire.EventCount, encoded()}}
}

func (v *viewer) Close() {
	cs, c := v.counts, v.counter
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.viewers--
	if delete(c.viewers, v); len(c.viewers) == 0 {
		delete(cs.counters, c.subject)
	}
	if cs.viewers == 0 {
		close(cs.stop)
		cs.stop = nil
	}
}
