package loadgen

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const watchEvery = 250 * time.Millisecond

// Progress says how far a run is.
type Progress struct {
	Phase   string
	Done    int64 // acknowledged operations in this phase
	Total   int64 // operations in this phase; 0 in a phase that ends by time
	Held    int64 // open connections, in the phase that only holds connections
	Failed  int64
	Elapsed time.Duration // of this phase
	Of      time.Duration // how long the phase will take; 0 in a phase that ends when its work is done
}

// reportPhase reports the progress of a phase every watchEvery, and once more when the
// caller ends the phase.
func (t *Target) reportPhase(p Progress, counts func() (done, failed int64)) (end func()) {
	if t.Watch == nil {
		return func() {}
	}
	started := time.Now()
	reporter := newGroup(context.Background())
	reporter.Go(func() {
		for more := true; more; {
			more = backoff.Sleep(reporter.ctx, watchEvery)
			p.Done, p.Failed = counts()
			if p.Phase == PhaseHold {
				p.Held, p.Done = p.Done, 0
			}
			p.Elapsed = time.Since(started)
			t.Watch(p)
		}
	})
	return reporter.stop
}

// noteInterrupt records whether a run was interrupted. It returns the error of the run,
// or nil after an interrupt.
func noteInterrupt(ctx context.Context, interrupted *bool, err error) error {
	*interrupted = ctx.Err() != nil
	if *interrupted {
		return nil
	}
	return err
}

// group is a set of goroutines that run until ctx ends.
type group struct {
	sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

func newGroup(ctx context.Context) *group {
	g := new(group)
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

// stop ends the goroutines and waits for them. It may be called more than once.
func (g *group) stop() {
	g.cancel()
	g.Wait()
}

// inParallel calls f for all items at the same time, and returns when all calls have.
func inParallel[T any](items []T, f func(i int, item T)) {
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { f(i, item) })
	}
	calls.Wait()
}

// every calls f at once and then at intervals, until ctx ends.
func every(ctx context.Context, interval time.Duration, f func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		f()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// waitFor returns true when done is closed, and false if the timeout or ctx ends first.
func waitFor(ctx context.Context, done <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return false
}
