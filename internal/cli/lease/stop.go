package lease

import (
	"context"
	"errors"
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
	checks   *checker
	reporter checkReporter
	client   *clientsdk.Client
	timeout  time.Duration
	drain    *drainer
	startup  *startupWarning
	stopping atomic.Bool
	draining atomic.Bool // it has drained the lease itself
}

func newGracefulStop(checks *checker, client *clientsdk.Client, drain *drainer, startup *startupWarning, timeout time.Duration) *gracefulStop {
	s := &gracefulStop{checks: checks, client: client, timeout: timeout, drain: drain, startup: startup}
	excuse := &drainExcuse{client: client, failures: make(chan error, 1), drainsItself: func() bool {
		return s.stopping.Load() || s.draining.Load() || drain.begun.Load()
	}}
	s.reporter = checkReporter{results: make(chan error, 1), excuse: excuse, errOut: drain.errOut}

	checks.observe = func(failure error) {
		s.reporter.observe(failure)
		startup.observe(failure)
	}
	return s
}

// health is the lease's Registration.Health.
func (s *gracefulStop) health(ctx context.Context) error {
	if s.stopping.Load() || s.drain.renewing.Load() {
		return nil
	}
	return s.reporter.excuse.health(s.checks.health(ctx))
}

// watch reports the checks until done is called. It takes SIGQUIT, and the closing of interrupted, as requests to stop.
func (s *gracefulStop) watch(interrupted <-chan struct{}, lease *clientsdk.Lease) (done func()) {
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, syscall.SIGQUIT)
	ctx, cancel := context.WithCancel(context.Background())
	s.reporter.excuse.lease.Store(lease)
	var watcher sync.WaitGroup
	watcher.Go(func() { s.startup.run(ctx) })
	watcher.Go(func() { s.follow(ctx, lease, interrupted, quit) })
	watcher.Go(func() { s.reporter.run(ctx, lease, s.stopping.Load) })
	return func() {
		signal.Stop(quit)
		cancel()
		s.checks.stop()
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
		if failed := s.checks.run() != nil || s.drain.begun.Load(); failed != drained && ctx.Err() == nil && s.setDrained(ctx, lease, failed) {
			drained = failed
			s.draining.Store(drained)
		}
		poll = time.After(stopPoll)
	}
}

// setDrained drains the lease or ends its drain, and returns false if the caller should try again. It also
// returns false for a lease that an operator has drained, so that the caller does not undo that drain later.
func (s *gracefulStop) setDrained(ctx context.Context, lease *clientsdk.Lease, drained bool) bool {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	state := "alive"
	if drained {
		state = "draining"
		if l, err := s.client.Lease(ctx, lease.ID()); err == nil && l.State == state && l.Check == nil {
			return false
		}
	}
	_, err := lease.Update(ctx, wire.Patch{State: &state})
	return err == nil || errors.Is(err, wire.CodeInvalidRequest) // the cluster refuses to end a kept drain
}
