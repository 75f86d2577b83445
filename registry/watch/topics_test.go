package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"testing"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

func person(i int) string { return fmt.Sprintf("person-%d@example.org", i) }

// following returns a filter that follows 300 of so many people.
func following(people int) Filter {
	f := Filter{NS: "default", View: ViewOwners}
	for drawn := make(map[int]bool); len(drawn) < 300; {
		if i := rand.N(people); !drawn[i] {
			drawn[i], f.Owners = true, append(f.Owners, person(i))
		}
	}
	return f
}

func heapInUse() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// As on a node with 5,000 followers of 15,000 people, each owner has 100 followers.
func TestListedNamesAreSmall(t *testing.T) {
	const followers, people = 500, 1500
	h := newTestHub(t, new(source), Config{})
	before := heapInUse()
	for range followers {
		subscribe(t, h, following(people), 0)
	}
	each := float64(heapInUse()-before) / followers / 300
	t.Logf("%.1f bytes for each name", each)
	if each > 20 {
		t.Errorf("a name takes %.1f bytes, want at most 20", each)
	}
}

func TestSubscriptionReturnsItsFilter(t *testing.T) {
	h := newTestHub(t, new(source), Config{})
	for _, f := range []Filter{
		{NS: "default", ID: "a", Prefix: "a", Tags: []string{"y", "x"}},
		{NS: "default", IDs: []string{"b", "c"}, Service: "web"},
		{NS: "default", IDs: []string{"a", "c"}, Service: "web"},
		{NS: "default", Owners: []string{"ann", "bob"}},
		{NS: "default", Owners: []string{"ann"}, View: ViewOwners},
	} {
		if got := subscribe(t, h, f, 0).Filter(); !reflect.DeepEqual(got, f) {
			t.Errorf("got %+v, want %+v", got, f)
		}
	}
}

func TestHubRefusesContradictoryFilters(t *testing.T) {
	h := newTestHub(t, new(source), Config{})
	ann := []string{"ann"}
	for _, f := range []Filter{{View: ViewCount}, {View: ViewOwners}, {View: ViewOwners, Owners: ann, Service: "a"}, {Owners: ann, IDs: ann}} {
		if _, err := h.Subscribe(f, 0); err == nil {
			t.Errorf("%+v is taken", f)
		}
	}
}

func TestListedNamesAreBounded(t *testing.T) {
	for name, c := range map[string]Config{"names": {Names: 5}, "topics of a namespace": {Topics: 10}} {
		h := newTestHub(t, new(source), c)
		first, second := subscribe(t, h, Filter{IDs: []string{"a", "b", "c"}}, 0), Filter{NS: "default", Owners: []string{"x", "y", "z"}}
		if _, err := h.Subscribe(second, 0); !errors.Is(err, ErrTooMany) {
			t.Errorf("%s: error %v", name, err)
		}
		subscribe(t, h, Filter{Service: "web"}, 0)
		subscribe(t, h, Filter{IDs: []string{"a", "b"}}, 0).Close()
		first.Close()
		subscribe(t, h, second, 0)
	}
}

func TestSlowReaderQueuesFewEventsAndMissesNone(t *testing.T) {
	s := new(source)
	h := newTestHub(t, s, Config{})
	publish(h, s.addEvent("c", nil, newLease("web")))
	h.run()
	sub := subscribe(t, h, Filter{IDs: []string{"a", "b"}}, 1)
	revisions(t, sub)
	for range 3 * maxQueued {
		publish(h, s.addEvent("a", nil, newLease("web")), s.addEvent("c", nil, newLease("web")))
		if h.run(); len(sub.queue) > maxQueued {
			t.Fatalf("%d events are queued", len(sub.queue))
		}
	}
	if got := revisions(t, sub); len(got) != 3*maxQueued || got[0] != 2 {
		t.Errorf("got %v", got)
	}
}

func TestFollowersShareOneEncoding(t *testing.T) {
	encoded := 0
	s, h := begun(t, &encoded)
	var subs []*Subscription
	for _, owners := range [][]string{{"ann"}, {"ann", "eve"}, {"bob"}, {"ann", "bob"}, {"ann", "bob", "eve"}} {
		subs = append(subs, subscribe(t, h, Filter{View: ViewOwners, Owners: owners}, 1))
	}
	e := s.addEvent("phone", owned("ann"), owned("bob"))
	e.OwnerFirst, e.OwnerLast = true, true
	publish(h, e)
	h.run()
	for _, sub := range subs {
		events, _, _ := sub.Next(1)
		for _, binary := range []bool{false, true} {
			want := fmt.Sprint(binary, events[0].Online, events[0].Offline)
			if got := events[0].EncodeOwners(binary, func() []byte { encoded++; return []byte(want) }); string(got) != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
	if encoded != 6 {
		t.Errorf("%d encodings, want three in each format", encoded)
	}
}

func owned(owner string) *lease.Lease {
	return &lease.Lease{NS: "default", Spec: lease.Spec{Owner: owner}}
}

// BenchmarkFollowers delivers arrivals on a node with a third of all people, each of which
// follows 300.
func BenchmarkFollowers(b *testing.B) {
	for _, people := range []int{1500, 15_000} {
		b.Run(fmt.Sprintf("people=%d", people), func(b *testing.B) {
			l, followers := newLively(b, 0), make(map[string][]*Subscription)
			for range people / 3 {
				f := following(people)
				s := subscribe(b, l.Hub, f, l.revision)
				l.readEvents(b, s, 0)
				for _, name := range f.Owners {
					followers[name] = append(followers[name], s)
				}
			}
			delivered := 0
			for b.Loop() {
				name := person(rand.N(people))
				l.revision++
				publish(l.Hub, history.Event{Revision: l.revision, NS: "default", Lease: owned(name), OwnerFirst: true})
				l.run()
				for _, s := range followers[name] {
					<-s.Wait()
					got, _, _ := s.Next(64)
					delivered += len(got)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(delivered), "ns/delivery")
		})
	}
}
