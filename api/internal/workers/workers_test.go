package workers

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestBlockedTasksDelayNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // which also fails if a goroutine outlives Stop
		var p Pool
		defer p.Stop()
		for range 2 { // with new goroutines, then with idle ones
			var begun atomic.Int32
			release := make(chan struct{})
			for range 3 * maxIdle {
				p.Go(func() { begun.Add(1); <-release })
			}
			if synctest.Wait(); begun.Load() != 3*maxIdle {
				t.Errorf("%d of %d tasks have begun", begun.Load(), 3*maxIdle)
			}
			close(release)
			if synctest.Wait(); len(p.idle) != maxIdle {
				t.Errorf("%d goroutines wait, want %d", len(p.idle), maxIdle)
			}
		}
	})
}

func TestTasksRunOnceDespiteStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, each = 8, 500
		var p Pool
		var ran atomic.Int32
		var calling sync.WaitGroup
		for range callers {
			calling.Go(func() {
				for range each {
					p.Go(func() {
						if ran.Add(1) == callers*each/2 {
							p.Stop()
						}
					})
				}
			})
		}
		calling.Wait()
		if synctest.Wait(); ran.Load() != callers*each {
			t.Errorf("%d of %d tasks ran", ran.Load(), callers*each)
		}
	})
}
