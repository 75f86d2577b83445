package admission

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

func newTestGate(p pace, round func()) *roundGate {
	return newGate(p, round, gateMetrics{
		prometheus.NewGauge(prometheus.GaugeOpts{Name: "waiting"}), prometheus.NewHistogram(prometheus.HistogramOpts{Name: "waits"}),
	})
}

func countWaiting(g *roundGate) int {
	var m dto.Metric
	_ = g.metrics.waiting.Write(&m)
	return int(m.GetGauge().GetValue())
}

// arrive queues n callers in order, and returns a function that waits for them and returns how long
// each has waited.
func arrive(g *roundGate, n int) (await func() []time.Duration) {
	var callers sync.WaitGroup
	waits, start := make([]time.Duration, n), time.Now()
	for i := range n {
		callers.Go(func() {
			g.Wait()
			waits[i] = time.Since(start)
		})
		synctest.Wait()
	}
	return func() []time.Duration {
		callers.Wait()
		return waits
	}
}

func TestPromptRoundsDelayNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(requestPace, awaitRound)
		if longest := slices.Max(arrive(g, 20*g.perRound())()); longest > 0 {
			t.Errorf("a caller waited %v", longest)
		}
	})
}

func TestSlowRoundsSlowAdmissionButNeverStopIt(t *testing.T) {
	for round, want := range map[time.Duration]time.Duration{
		promptRound:            promptRound,
		15 * time.Millisecond:  35 * time.Millisecond,
		200 * time.Millisecond: 200*time.Millisecond + longRest,
		time.Hour:              time.Hour + longRest,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(requestPace, func() { time.Sleep(round) })
			await := arrive(g, 4*g.perRound()-1)
			if got, want := countWaiting(g), 3*g.perRound()-1; got != want {
				t.Errorf("%d callers wait, want %d", got, want)
			}
			for i, wait := range slices.Sorted(slices.Values(await())) {
				if want := time.Duration(i/g.perRound()) * want; wait != want {
					t.Fatalf("with rounds of %v, caller %d waited %v, want %v", round, i, wait, want)
				}
			}
			if got := countWaiting(g); got != 0 {
				t.Errorf("%d callers still count as waiting", got)
			}
		})
	}
}

func TestOnlySlowRoundsWaitForCommits(t *testing.T) {
	const commit = 700 * time.Millisecond
	for round, want := range map[time.Duration]time.Duration{promptRound: promptRound, 15 * time.Millisecond: 35*time.Millisecond + commit} {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(requestPace, func() { time.Sleep(round) })
			g.drain = func() { time.Sleep(commit) }
			if longest := slices.Max(arrive(g, 2*g.perRound()-1)()); longest != want {
				t.Errorf("with rounds of %v, a caller waited %v, want %v", round, longest, want)
			}
		})
	}
}

func TestTheOldestAndTheNewestAreAdmittedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(handshakePace, func() { time.Sleep(time.Millisecond) })
		waits := arrive(g, 10*g.perRound()-1)()[g.perRound():]
		oldest, middle, newest := waits[0], waits[len(waits)/2], waits[len(waits)-1]
		if oldest != time.Millisecond || newest != time.Millisecond || middle != 9*time.Millisecond {
			t.Errorf("the oldest waited %v, the middle one %v, the newest %v; want 1, 9 and 1 rounds of 1ms", oldest, middle, newest)
		}
	})
}

func TestAnIdleGateHasNoRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds atomic.Int32
		g := newTestGate(handshakePace, func() {
			rounds.Add(1)
			time.Sleep(time.Millisecond)
		})
		for range 3 * g.perRound() {
			g.Wait()
			time.Sleep(time.Hour)
		}
		if rounds.Load() != 3 || countWaiting(g) != 0 {
			t.Errorf("%d rounds for three times the passes of one, want 3", rounds.Load())
		}
	})
}

// A single round can be short: the scheduler is only roughly fair, and the runtime's monitor may poll
// the network before the caller sleeps. So the test judges the median round.
func TestARoundLetsReadyGoroutinesRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const goroutines, rounds = 1000, 15
	var counts []int32
	for range rounds {
		var ran atomic.Int32
		var all sync.WaitGroup
		for range goroutines {
			all.Go(func() { ran.Add(1) })
		}
		if err := awaitPoller(); err != nil {
			t.Fatal(err)
		}
		counts = append(counts, ran.Load())
		all.Wait()
	}
	slices.Sort(counts)
	if counts[rounds/2] < goroutines/2 {
		t.Errorf("of %d ready goroutines, these numbers ran in a round: %v", goroutines, counts)
	}
}
