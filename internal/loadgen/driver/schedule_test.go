package driver

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// runSchedule runs a schedule of a thousand requests a second for one second, in a
// bubble of virtual time. busy says how long each request takes. It returns the counts
// of all connections, and how late the latest request began.
func runSchedule(t *testing.T, connections int, busy func(request int64) time.Duration) (sum *Tally, late time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		s := Schedule{Start: start, Until: start.Add(time.Second), Rate: 1_000, Connections: connections}
		tallies := make(chan *Tally)
		var mu sync.Mutex
		for i := range connections {
			go func() {
				counts := NewTally()
				p := s.Pace(i, counts)
				for from, ok := p.WaitForNext(t.Context()); ok; from, ok = p.WaitForNext(t.Context()) {
					mu.Lock()
					late = max(late, time.Since(from))
					mu.Unlock()
					time.Sleep(busy(p.begun))
					counts.CountAcknowledged(1, time.Since(from))
				}
				p.CountUnsent(time.Now())
				tallies <- counts
			}()
		}
		sum = NewTally()
		for range connections {
			sum.Merge(<-tallies)
		}
	})
	return sum, late
}

func TestOpenLoopSendsOnSchedule(t *testing.T) {
	got, late := runSchedule(t, 7, func(int64) time.Duration { return time.Millisecond })
	if got.Requests != 1_000 || got.Unsent != 0 || got.Waited != 0 || late != 0 || got.Latency.Max() > 1_010 {
		t.Errorf("%d requests, %d unsent, %d waited, late by %v, latency up to %d µs",
			got.Requests, got.Unsent, got.Waited, late, got.Latency.Max())
	}
}

// In a closed loop, a stall of half a second is one slow request. Here it is part of
// the latency of every request that was due meanwhile.
func TestOpenLoopCountsTheWaitOfEachRequest(t *testing.T) {
	got, _ := runSchedule(t, 1, func(request int64) time.Duration {
		if request == 101 {
			return 500 * time.Millisecond
		}
		return 0
	})
	if got.Requests != 1_000 || got.Unsent != 0 || got.Waited != 499 {
		t.Errorf("%d requests, %d unsent, %d waited", got.Requests, got.Unsent, got.Waited)
	}
	if p90, p50 := got.Latency.ValueAtPercentile(90), got.Latency.ValueAtPercentile(50); p90 < 390_000 || p90 > 410_000 || p50 > 10_000 {
		t.Errorf("p50 %d µs, p90 %d µs", p50, p90)
	}
}

func TestOpenLoopCountsUnsentRequests(t *testing.T) {
	got, late := runSchedule(t, 2, func(int64) time.Duration { return 4 * time.Millisecond })
	if got.Requests != 500 || got.Unsent != 500 || late < 450*time.Millisecond {
		t.Errorf("%d requests, %d unsent, late by %v", got.Requests, got.Unsent, late)
	}
	s := Schedule{Rate: 1_000}
	if o := s.OpenLoop(got, time.Second); !o.Overtaxed() || o.Late() || o.Due != 1_000 || o.OfferedPerS != 1_000 || o.AchievedPerS != 500 {
		t.Errorf("open loop %+v", o)
	}
	slow := OpenLoop{Due: 1_000, Unsent: 1, Behind: Latency{P99: 5.1}}
	if slow.Overtaxed() || !slow.Late() {
		t.Error("a late driver is one that is overtaxed")
	}
	if (Schedule{}).OpenLoop(got, time.Second) != nil {
		t.Error("a closed loop has a schedule")
	}
}

func TestPaceEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		start := time.Now()
		counts := NewTally()
		p := Schedule{Start: start, Until: start.Add(time.Hour), Rate: 10, Connections: 1}.Pace(0, counts)
		n := 0
		for _, ok := p.WaitForNext(ctx); ok; _, ok = p.WaitForNext(ctx) {
			n++
		}
		p.CountUnsent(time.Now())
		if n != 1 || counts.Unsent != 0 || time.Since(start) != 50*time.Millisecond {
			t.Errorf("%d requests, %d unsent, after %v", n, counts.Unsent, time.Since(start))
		}
		closed := Schedule{Start: start, Until: start.Add(time.Hour)}.Pace(0, counts)
		if _, ok := closed.WaitForNext(ctx); ok {
			t.Error("a closed loop went on")
		}
	})
}

func TestLateDriverIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		counts := NewTally()
		s := Schedule{Start: start, Until: start.Add(time.Second), Rate: 100, Connections: 1}
		p := s.Pace(0, counts)
		time.Sleep(7 * time.Millisecond) // the connection was free all this time
		_, first := p.WaitForNext(t.Context())
		time.Sleep(10 * time.Millisecond) // now the connection was busy
		_, second := p.WaitForNext(t.Context())
		o := s.OpenLoop(counts, time.Second)
		if !first || !second || counts.Waited != 1 || o.Due != 2 || !o.Late() || o.Behind.Max < 7 || o.Behind.Max > 7.1 {
			t.Errorf("open loop %+v", o)
		}
	})
}

func TestOneUnsentRequestIsNotOvertaxed(t *testing.T) {
	for _, test := range []struct {
		due, unsent int64
		want        bool
	}{{10, 0, false}, {10, 1, false}, {10, 2, true}, {5_000, 5, false}, {5_000, 6, true}} {
		if o := (OpenLoop{Due: test.due, Unsent: test.unsent}); o.Overtaxed() != test.want {
			t.Errorf("%+v: %v", o, !test.want)
		}
	}
}
