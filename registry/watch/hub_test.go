package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

func TestOnlyThoseAreWokenWhomItMayConcern(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{})
	publish(h, s.addEvent("web-0", nil, newLease("web")))
	h.run()
	all := map[string]*Subscription{
		"all": subscribe(t, h, Filter{}, 0), "web": subscribe(t, h, Filter{Service: "web"}, 0), "db": subscribe(t, h, Filter{Service: "db"}, 0),
		"web-1": subscribe(t, h, Filter{ID: "web-1"}, 0), "other": subscribe(t, h, Filter{NS: "other"}, 0),
	}
	woken := func(want ...string) {
		t.Helper()
		var got []string
		for name, sub := range all {
			if len(sub.Wait()) > 0 {
				revisions(t, sub)
				got = append(got, name)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("woken: %v, want %v", got, want)
		}
	}
	woken("all", "db", "other", "web", "web-1") // each begins ready
	h.Publish(&registry.Outcome{Revision: 1})   // renewals
	h.run()
	woken()
	s.addMailChange()
	h.Publish(&registry.Outcome{Revision: 2})
	h.run()
	woken()
	publish(h, s.addEvent("web-1", nil, newLease("web")))
	h.run()
	woken("all", "web", "web-1")
	publish(h, s.addEvent("db-1", newLease("web"), newLease("db")))
	h.run()
	woken("all", "db", "web")
	publish(h, s.addEvent("db-1", newLease("db"), nil))
	h.run()
	woken("all", "db")
}

// TestEachEventIsEncodedOnce: an event is encoded once for all subscriptions, and not at
// all while there are none.
func TestEachEventIsEncodedOnce(t *testing.T) {
	s, encoded := new(source), 0
	c := Config{Log: s.log, Revision: s.now, Encode: func(e *history.Event) []byte { encoded++; return encode(e) }}
	h, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	publish(h, s.addEvent("a", nil, newLease("web", "x")))
	h.run()
	var subs []*Subscription
	for range 50 {
		subs = append(subs, subscribe(t, h, Filter{Tags: []string{"x"}}, 1))
	}
	publish(h, s.addEvent("a", newLease("web", "x"), newLease("web", "x")), s.addEvent("a", newLease("web", "x"), newLease("web")))
	h.run()
	s.reads = 0
	for _, sub := range subs {
		events, upTo, err := sub.Next(10)
		if err != nil || len(events) != 2 || upTo != 3 {
			t.Fatalf("%v %d %v", events, upTo, err)
		}
		if got := string(events[0].Raw) + string(events[1].Raw); got != `{"revision":2}{"revision":3,"leaves_filter":true}` {
			t.Fatalf("got %s", got)
		}
	}
	if encoded != 2 || s.reads != 0 {
		t.Errorf("%d events were encoded, the log was read %d times", encoded, s.reads)
	}
}

// TestTheIdleAreNotCompacted: a subscription without matching events has missed nothing,
// even if the log has forgotten its revision meanwhile.
func TestTheIdleAreNotCompacted(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{Ring: 4})
	publish(h, s.addEvent("a", nil, newLease("web")))
	h.run()
	idle := subscribe(t, h, Filter{Service: "db"}, 1)
	revisions(t, idle)
	for range 100 {
		publish(h, s.addEvent("a", newLease("web"), newLease("web")))
		h.run()
	}
	s.dropped = 90
	late := subscribe(t, h, Filter{Service: "web"}, 1)
	_, _, err := late.Next(1)
	var compacted *CompactedError
	if !errors.Is(err, ErrCompacted) || !errors.As(err, &compacted) || *compacted != (CompactedError{After: 1, Oldest: 91}) {
		t.Fatalf("error %v", err)
	}
	publish(h, s.addEvent("d", nil, newLease("db")))
	h.run()
	if got := revisions(t, idle); !slices.Equal(got, []uint64{102}) {
		t.Errorf("got %v", got)
	}
}

// TestDeliveredWhileTheLogIsRead: an event that comes after the log was read, and before
// the subscription is idle, wakes the reader.
func TestDeliveredWhileTheLogIsRead(t *testing.T) {
	s := new(source)
	var h *Hub
	meanwhile := func() {}
	c := Config{Encode: encode, Revision: s.now, Log: func(after uint64, limit int) ([]history.Event, uint64, bool) {
		events, oldest, kept := s.log(after, limit)
		if limit > 0 {
			meanwhile()
		}
		return events, oldest, kept
	}}
	h, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	s.addEvent("a", nil, newLease("web")) // before this hub
	publish(h, s.addEvent("a", newLease("web"), newLease("web")))
	h.run()
	sub := subscribe(t, h, Filter{}, 0)
	meanwhile = func() {
		publish(h, s.addEvent("b", nil, newLease("web")))
		h.run()
		meanwhile = func() {}
	}
	if got := revisions(t, sub); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("got %v", got)
	}
	last := subscribe(t, h, Filter{}, 0)
	meanwhile = h.Close
	if _, _, err := last.Next(1); err != nil || !ready(last.Wait()) {
		t.Errorf("error %v, or the reader sleeps on a closed hub", err)
	}
}

func TestProgressWithoutEvents(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{})
	sub := subscribe(t, h, Filter{}, 0)
	for want := range uint64(5) {
		if events, upTo, err := sub.Next(1); err != nil || len(events) != 0 || upTo != want {
			t.Fatalf("%v %d %v, want %d", events, upTo, err, want)
		}
		s.addMailChange()
		h.Publish(&registry.Outcome{Revision: s.now()})
		h.run()
	}
}

func TestRunDelivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(source)
		h := newTestHub(t, s, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { h.Run(ctx) })
		sub := subscribe(t, h, Filter{}, 0)
		revisions(t, sub)
		for want := uint64(1); want < 4; want++ {
			publish(h, s.addEvent("a", nil, newLease("web")))
			<-sub.Wait() // a bubble in which nobody wakes us is a deadlock
			if events, _, err := sub.Next(10); err != nil || len(events) != 1 || events[0].Revision != want {
				t.Fatalf("%v %v", events, err)
			}
		}
		cancel()
		running.Wait()
	})
}

func TestCloseWakesEverybody(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{})
	publish(h, s.addEvent("a", nil, newLease("web")))
	h.run()
	idle, busy, gone := subscribe(t, h, Filter{}, 1), subscribe(t, h, Filter{ID: "a"}, 0), subscribe(t, h, Filter{}, 1)
	revisions(t, idle)
	gone.Close()
	gone.Close()
	h.Close()
	for _, sub := range []*Subscription{idle, busy, gone} {
		if !ready(sub.Wait()) {
			t.Error("a subscription sleeps on")
		}
		if _, _, err := sub.Next(1); !errors.Is(err, ErrClosed) {
			t.Errorf("error %v", err)
		}
	}
	if _, err := h.Subscribe(Filter{}, 0); !errors.Is(err, ErrClosed) {
		t.Errorf("error %v", err)
	}
	publish(h, s.addEvent("a", nil, newLease("web")))
	h.run()
}

func TestSubscriptionsAreBounded(t *testing.T) {
	h := newTestHub(t, new(source), Config{Subscriptions: 2})
	for range 3 {
		a, b := subscribe(t, h, Filter{}, 0), subscribe(t, h, Filter{ID: "x"}, 0)
		revisions(t, a)
		if _, err := h.Subscribe(Filter{}, 0); !errors.Is(err, ErrTooMany) {
			t.Fatalf("error %v", err)
		}
		a.Close()
		b.Close()
	}
	if left := h.topics.bySlot.len() - 1; left != 0 {
		t.Errorf("%d topics are left", left)
	}
}

func TestClosedSubscriptionsLeaveASharedTopic(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{Subscriptions: 21})
	publish(h, s.addEvent("first", nil, newLease("web")))
	h.run()
	var stays *Subscription
	for range 20 {
		stays = subscribe(t, h, Filter{ID: "a"}, 0)
	}
	for range 100 {
		subscribe(t, h, Filter{IDs: []string{"a", "b"}}, s.now()).Close()
		other := subscribe(t, h, Filter{ID: "c"}, s.now())
		revisions(t, other)
		e := s.addEvent("a", nil, newLease("web"))
		publish(h, e)
		h.run()
		if ready(other.Wait()) || len(revisions(t, stays)) != 1 {
			t.Fatalf("revision %d woke the wrong subscriptions", e.Revision)
		}
		other.Close()
	}
	if n := len(h.topics.subscriptions.items); n > 30 {
		t.Errorf("%d slots for 21 subscriptions", n)
	}
}

// TestTheRingIsBounded: the ring is bounded by number and bytes, and the events that wait
// for Run by number.
func TestTheRingIsBounded(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{Ring: 100, RingBytes: 10 * len(`{"revision":1}`)})
	for i := range 1000 {
		publish(h, s.addEvent(fmt.Sprint(i), nil, newLease("web")))
		if waiting := len(h.intake.next.events); waiting > 200 {
			t.Fatalf("%d events wait", waiting)
		}
	}
	h.run()
	if h.ring.count > 10 || h.ring.floor != 1000-uint64(h.ring.count) {
		t.Errorf("%d events, floor %d", h.ring.count, h.ring.floor)
	}
	if got := revisions(t, subscribe(t, h, Filter{}, 0)); len(got) != 1000 {
		t.Errorf("%d events", len(got))
	}
}

// TestSubscribersBesideThePublisher is for the race detector.
func TestSubscribersBesideThePublisher(t *testing.T) {
	const events, readers = 2000, 8
	s := new(source)
	h := newTestHub(t, s, Config{Ring: 16})
	ctx, cancel := context.WithCancel(t.Context())
	var running, reading sync.WaitGroup
	running.Go(func() { h.Run(ctx) })
	for i := range readers {
		sub := subscribe(t, h, Filter{Service: fmt.Sprint(i % 2)}, 0)
		reading.Go(func() {
			for got, want := 0, uint64(i%2)+1; got < events/2; {
				<-sub.Wait()
				found, _, err := sub.Next(1 + i)
				for _, e := range found {
					if e.Revision != want {
						t.Errorf("revision %d, want %d", e.Revision, want)
					}
					want += 2
				}
				if got += len(found); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := range events {
		publish(h, s.addEvent("a", nil, newLease(fmt.Sprint(i%2))))
	}
	reading.Wait()
	cancel()
	running.Wait()
}

func TestConfigIsChecked(t *testing.T) {
	s := new(source)
	for _, c := range []Config{{}, {Encode: encode, Log: s.log}, {Encode: encode, Log: s.log, Revision: s.now, Ring: -1}} {
		if _, err := New(c); err == nil {
			t.Errorf("%+v is taken", c)
		}
	}
}

// begun returns a hub whose ring has had an event, and which counts the events that it
// encodes.
func begun(t *testing.T, encoded *int) (*source, *Hub) {
	t.Helper()
	s := new(source)
	h, err := New(Config{Log: s.log, Revision: s.now, Ring: 16, Encode: func(e *history.Event) []byte { *encoded++; return encode(e) }})
	if err != nil {
		t.Fatal(err)
	}
	publish(h, s.addEvent("a", nil, newLease("web")))
	h.run()
	return s, h
}

// TestWhatNobodyWatchedIsEncodedWhenItIsRead: events are in the ring also if there was no
// subscription when they came. The first reader encodes them for all.
func TestWhatNobodyWatchedIsEncodedWhenItIsRead(t *testing.T) {
	encoded := 0
	s, h := begun(t, &encoded)
	subscribe(t, h, Filter{}, 0).Close()
	for range 5 {
		publish(h, s.addEvent("a", nil, newLease("web")))
		h.run()
	}
	if encoded != 0 {
		t.Errorf("%d events were encoded for nobody", encoded)
	}
	s.reads = 0
	for range 3 {
		sub := subscribe(t, h, Filter{}, 2)
		if got := revisions(t, sub); len(got) != 4 || got[0] != 3 || got[3] != 6 {
			t.Fatalf("revisions %v, want 3 to 6", got)
		}
		sub.Close()
	}
	if encoded != 4 || s.reads > 3 { // a new subscription asks the log once
		t.Errorf("%d events were encoded, the log was read %d times", encoded, s.reads)
	}
	if h.ring.bytes != ringWeight(h) {
		t.Errorf("the ring counts %d bytes, has %d", h.ring.bytes, ringWeight(h))
	}
}

// TestWhoWantsEverythingHasNothingEncoded: a subscription to Everything, or to other
// events, does not cause an event to be encoded. One that reads it does, once.
func TestWhoWantsEverythingHasNothingEncoded(t *testing.T) {
	encoded := 0
	s, h := begun(t, &encoded)
	all, others := subscribe(t, h, Everything(), 0), subscribe(t, h, Filter{Service: "db"}, 0)
	for range 5 {
		publish(h, s.addEvent("a", nil, newLease("web")))
		h.run()
	}
	if got := revisions(t, all); len(got) != 6 {
		t.Fatalf("revisions %v, want six", got)
	}
	if got := revisions(t, others); len(got) != 0 || encoded != 0 {
		t.Errorf("got revisions %v; %d events were encoded", got, encoded)
	}
	mine := subscribe(t, h, Filter{Service: "web"}, 1)
	publish(h, s.addEvent("a", nil, newLease("web")))
	h.run()
	if got := revisions(t, mine); len(got) != 6 || encoded != 6 {
		t.Errorf("got revisions %v; %d events were encoded", got, encoded)
	}
}

func ringWeight(h *Hub) (sum int) {
	for i := range h.ring.count {
		sum += h.ring.at(i).weight()
	}
	return sum
}

func TestASubscriptionReachesWhatTheHubHasNotDelivered(t *testing.T) {
	src := &source{}
	h := newTestHub(t, src, Config{})
	publish(h, src.addEvent("a", nil, newLease("web")))
	h.run()
	publish(h, src.addEvent("b", nil, newLease("web")))
	s := subscribe(t, h, Filter{}, 0)
	if got := revisions(t, s); !slices.Equal(got, []uint64{1, 2}) {
		t.Errorf("before the delivery: %v", got)
	}
	publish(h, src.addEvent("c", nil, newLease("web")))
	h.run()
	if got := revisions(t, s); !slices.Equal(got, []uint64{3}) {
		t.Errorf("after the delivery: %v", got)
	}
}

func TestASubscriptionSettlesAfterARestore(t *testing.T) {
	src := &source{revision: 5}
	s := subscribe(t, newTestHub(t, src, Config{}), Filter{}, 2)
	if err := s.Begin(); err != nil {
		t.Fatal(err)
	}
	src.revision = 3
	for range 3 {
		if _, _, err := s.Next(100); err != nil {
			t.Fatal(err)
		}
	}
	if s.Ready() {
		t.Error("the reader still has to call Next")
	}
}

func TestViewPeopleHasNothingEncoded(t *testing.T) {
	encoded := 0
	s, h := begun(t, &encoded)
	room := subscribe(t, h, Filter{Service: "web", View: ViewPeople}, 1)
	publish(h, s.addEvent("a", nil, newLease("web")))
	publish(h, s.addEvent("a", newLease("web"), newLease("db")))
	h.run()

	events, _, err := room.Next(10)
	if err != nil || len(events) != 2 || !events[1].Leaves || encoded != 0 {
		t.Errorf("got %d events and %v; %d were encoded", len(events), err, encoded)
	}

	leases := subscribe(t, h, Filter{Service: "web"}, s.now())
	publish(h, s.addEvent("b", nil, newLease("web")))
	h.run()
	leases.Close()
	publish(h, s.addEvent("c", nil, newLease("web")))
	if h.run(); encoded != 1 {
		t.Errorf("%d events were encoded, want the one that a watch of leases waited for", encoded)
	}
}
