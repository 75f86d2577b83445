package lease

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// stopPoll is the pause between two checks of a command that is stopping.
const stopPoll = 500 * time.Millisecond

// gracefulStop keeps the lease of a command that was asked to stop, and fails its checks while it
// finishes its work. The lease drains meanwhile, so that it gets no new work.
type gracefulStop struct {
	probe    clientsdk.Probe
	timeout  time.Duration
	drain    *drainer
	stopping atomic.Bool
}

// health is the lease's Registration.Health.
func (s *gracefulStop) health(ctx context.Context) error {
	if s.stopping.Load() || s.drain.renewing.Load() {
		return nil
	}
	return s.probe(ctx)
}

// watch takes SIGQUIT, and the closing of interrupted, as requests to stop, until done is called.
func (s *gracefulStop) watch(interrupted <-chan struct{}, lease *clientsdk.Lease) (done func()) {
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, syscall.SIGQUIT)
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() { s.follow(ctx, lease, interrupted, quit) })
	return func() {
		signal.Stop(quit)
		cancel()
		watcher.Wait()
	}
}

func (s *gracefulStop) follow(ctx context.Context, lease *clientsdk.Lease, interrupted <-chan struct{}, quit <-chan os.Signal) {
	var deadline time.Time
	var poll <-chan time.Time
	for drained := false; ; {
		asked := true
		select {
		case <-ctx.Done():
			return
		case <-interrupted:
			interrupted = nil
		case <-quit:
		case <-poll:
			asked = false
		}
		if asked && lease.Valid() { // a command without a lease gets none for stopping
			deadline = time.Now().Add(s.timeout)
		}
		s.stopping.Store(time.Now().Before(deadline))
		if poll = nil; !s.stopping.Load() && !drained {
			continue
		}
		// The command may also live on after the signal, and pass its checks again.
		if failed := s.probe(ctx) != nil || s.drain.begun.Load(); failed != drained && ctx.Err() == nil {
			state := "alive"
			if failed {
				state = "draining"
			}
			attempt, cancel := context.WithTimeout(ctx, leaveTimeout)
			if _, err := lease.Update(attempt, wire.Patch{State: &state}); err == nil {
				drained = failed
			}
			cancel()
		}
		poll = time.After(stopPoll)
	}
}
