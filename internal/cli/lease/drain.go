package lease

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// drainer implements --drain-wait. It holds back the first SIGTERM or SIGINT until load balancers
// have had the time to see that the lease drains.
type drainer struct {
	wait    time.Duration
	timeout time.Duration // for draining the lease
	lease   *clientsdk.Lease
	errOut  io.Writer
	passed  chan struct{} // closed when that signal is passed on

	begun    atomic.Bool // the lease must not become alive again
	renewing atomic.Bool // the lease is renewed even if its checks fail
}

// relay is a supervise.Relay.
func (d *drainer) relay(in <-chan os.Signal) (_ <-chan os.Signal, stop func()) {
	out := make(chan os.Signal, cap(in))
	running, cancel := context.WithCancel(context.Background())
	waiting, endWait := context.WithCancel(running)
	pass := func(s os.Signal) {
		select {
		case out <- s:
		case <-running.Done():
		}
	}
	var tasks sync.WaitGroup
	tasks.Go(func() {
		defer endWait()
		for {
			select {
			case <-running.Done():
				return
			case s := <-in:
				switch {
				case s != syscall.SIGTERM && s != os.Interrupt || waiting.Err() != nil:
					pass(s)
				case d.begun.Swap(true):
					endWait() // the command gets only the first signal, so that it still stops gracefully
				default:
					tasks.Go(func() {
						d.drainAndWait(waiting, s)
						endWait()
						close(d.passed)
						pass(s)
					})
				}
			}
		}
	})
	return out, func() {
		cancel()
		tasks.Wait()
	}
}

// drainAndWait returns after d.timeout + d.wait at most, or when ctx ends.
func (d *drainer) drainAndWait(ctx context.Context, s os.Signal) {
	if d.lease.TTL() == 0 || sentByTerminal(s) { // it was never listed, or the command is stopping already
		return
	}
	d.renewing.Store(d.lease.Valid())
	defer d.renewing.Store(false)
	fmt.Fprintf(d.errOut, "rollcall: draining %s for %v before the command gets %s; a second signal ends the wait\n",
		d.lease.ID(), d.wait, signalName(s.(syscall.Signal)))
	err := d.drain(ctx, d.timeout)
	end := time.Now().Add(d.wait)
	if err != nil && ctx.Err() == nil {
		// Waiting still helps if only the response was lost, or a successor has just taken the id.
		fmt.Fprintf(d.errOut, "rollcall: %s could not be drained: %v\n", d.lease.ID(), err)
		_ = d.drain(ctx, d.wait) // the cluster may return during the wait
	}
	backoff.Sleep(ctx, time.Until(end))
}

// drain retries until the timeout, so that it outlasts an election.
func (d *drainer) drain(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		_, err := d.lease.Drain(ctx)
		if err == nil || errors.Is(err, clientsdk.ErrNotHeld) || !backoff.Sleep(ctx, stopPoll) {
			return err
		}
	}
}
