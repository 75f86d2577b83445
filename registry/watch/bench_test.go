package watch

import (
	"fmt"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// busyHub is a hub with many idle subscriptions to one service. Each reads at once when it
// is woken.
type busyHub struct {
	*Hub
	subscriptions []*Subscription
	revision      uint64
	encoded       int
	lease         *lease.Lease
}

func newLively(t testing.TB, subscribers int) *busyHub {
	t.Helper()
	l := &busyHub{lease: newLease("web", "v2", "eu")}
	hub, err := New(Config{
		Encode: func(e *history.Event) []byte { l.encoded++; return encode(e) },
		Log: func(uint64, int) ([]history.Event, uint64, bool) {
			return nil, 1, true
		},
		Revision: func() uint64 { return l.revision },
	})
	if err != nil {
		t.Fatal(err)
	}
	l.Hub = hub
	l.addEvent("web-0") // the first begins the ring
	for range subscribers {
		s, err := hub.Subscribe(Filter{NS: "default", Service: "web"}, l.revision)
		if err != nil {
			t.Fatal(err)
		}
		l.subscriptions = append(l.subscriptions, s)
		l.readEvents(t, s, 0)
	}
	return l
}

// addEvent publishes and delivers one event of the next revision.
func (l *busyHub) addEvent(id string) {
	l.revision++
	events := []history.Event{{Revision: l.revision, NS: "default", ID: id, Before: l.lease, Lease: l.lease}}
	l.Publish(&registry.Outcome{Events: events, Revision: l.revision})
	l.run()
}

// readEvents reads a subscription, which must have exactly n events.
func (l *busyHub) readEvents(t testing.TB, s *Subscription, want int) {
	t.Helper()
	for ready(s.Wait()) {
		events, _, err := s.Next(100)
		if err != nil {
			t.Fatal(err)
		}
		want -= len(events)
	}
	if want != 0 {
		t.Fatalf("%d events are missing", want)
	}
}

func subscribers(b *testing.B, f func(b *testing.B, l *busyHub)) {
	for _, n := range []int{1, 100, 10_000} {
		b.Run(fmt.Sprintf("subscribers=%d", n), func(b *testing.B) {
			l := newLively(b, n)
			b.ReportAllocs()
			f(b, l)
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/subscriber")
		})
	}
}

// BenchmarkFanOut delivers one event that all subscriptions read.
func BenchmarkFanOut(b *testing.B) {
	subscribers(b, func(b *testing.B, l *busyHub) {
		for b.Loop() {
			l.addEvent("web-1")
			for _, s := range l.subscriptions {
				l.readEvents(b, s, 1)
			}
		}
	})
}

// BenchmarkReadersOfTheirOwn delivers one event to subscriptions that each have a
// goroutine. An operation ends when the last one has the event.
func BenchmarkReadersOfTheirOwn(b *testing.B) {
	subscribers(b, func(b *testing.B, l *busyHub) {
		var heard sync.WaitGroup
		var readers sync.WaitGroup
		for _, s := range l.subscriptions {
			readers.Go(func() {
				for range s.Wait() {
					events, _, err := s.Next(100)
					if err != nil {
						return
					}
					heard.Add(-len(events))
				}
			})
		}
		for b.Loop() {
			heard.Add(len(l.subscriptions))
			l.addEvent("web-1")
			heard.Wait()
		}
		l.Hub.Close()
		readers.Wait()
	})
}

// BenchmarkElsewhere delivers an event that matches no subscription.
func BenchmarkElsewhere(b *testing.B) {
	subscribers(b, func(b *testing.B, l *busyHub) {
		l.lease = newLease("db")
		for b.Loop() {
			l.addEvent("db-1")
		}
	})
}

// BenchmarkUnconcerned delivers an event beside 10,000 subscriptions that it does not match,
// although it meets some of their conditions. Those that are woken read.
func BenchmarkUnconcerned(b *testing.B) {
	for name, filter := range map[string]func(own string) Filter{
		"tag":            func(own string) Filter { return Filter{Tags: []string{own}} },
		"prefix":         func(own string) Filter { return Filter{Prefix: "web-" + own} },
		"tag+tag":        func(own string) Filter { return Filter{Tags: []string{"eu", own}} },
		"service+tag":    func(own string) Filter { return Filter{Service: "web", Tags: []string{own}} },
		"service+prefix": func(own string) Filter { return Filter{Service: "web", Prefix: "web-" + own} },
	} {
		b.Run(name, func(b *testing.B) {
			l, wake := newLively(b, 0), make(chan struct{}, 1)
			for i := range 10_000 {
				f := filter(fmt.Sprint("room", i))
				f.NS = "default"
				s, err := l.SubscribeOn(wake, f, l.revision)
				if err != nil {
					b.Fatal(err)
				}
				l.subscriptions = append(l.subscriptions, s)
			}
			read := func() {
				if ready(wake) {
					for _, s := range l.subscriptions {
						_, _, _ = s.Next(100)
					}
				}
			}
			read()
			for b.Loop() {
				l.addEvent("web-room-elsewhere")
				read()
			}
		})
	}
}

// BenchmarkMatch matches one event with a filter.
func BenchmarkMatch(b *testing.B) {
	e := history.Event{NS: "default", ID: "web-1", Lease: newLease("web", "v2", "eu")}
	for name, f := range map[string]Filter{
		"filter=service": {NS: "default", Service: "web"},
		"filter=tags":    {NS: "default", Service: "web", Prefix: "web-", Tags: []string{"v2", "eu"}},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if ok, _ := f.Match(&e); !ok {
					b.Fatal("no match")
				}
			}
		})
	}
}

// TestAnEventIsEncodedOnce: an event is encoded once for all subscriptions, and each of
// them allocates only the list that Next returns.
func TestAnEventIsEncodedOnce(t *testing.T) {
	const n, rounds = 1000, 20
	l := newLively(t, n)
	before := l.encoded
	allocated := testing.AllocsPerRun(rounds, func() {
		l.addEvent("web-1")
		for _, s := range l.subscriptions {
			l.readEvents(t, s, 1)
		}
	})
	if l.encoded != before+rounds+1 { // AllocsPerRun runs it once more
		t.Errorf("%d events were encoded %d times", rounds+1, l.encoded-before)
	}
	if allocated > n+10 {
		t.Errorf("an event of %d readers allocates %v times", n, allocated)
	}
}
