package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/supervise"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// try acquires the lock if it is free. With --wait 0, it first waits silently for an unavailable
// cluster. That wait ends after half of --min-hold, so that a machine that has already run the
// job still holds the lock.
func (c *lockCommand) try(ctx context.Context, r *clientsdk.Client, options []clientsdk.LockOption) (*clientsdk.Lock, error) {
	timeout := c.Timeout * time.Duration(len(c.Addr)) // each endpoint gets its chance
	giveUp := time.Now().Add(cmp.Or(min(c.minHold/2, time.Minute), timeout))
	for {
		attempt, cancel := c.within(ctx, max(c.wait, timeout))
		var err error
		if !c.forever && c.wait == 0 { // unlike TryAcquire, a read logs nothing, and gives up after a few tries
			_, err = r.LockState(attempt, c.name, clientsdk.Leader)
		}
		if (clientsdk.IsRetryable(err) || attempt.Err() != nil) && ctx.Err() == nil && time.Now().Before(giveUp) {
			cancel()
			backoff.Sleep(ctx, backoff.HalfJitter(250*time.Millisecond))
			continue
		}
		var lock *clientsdk.Lock
		if clientsdk.CodeOf(err) == wire.CodeNoLeader || clientsdk.IsUnreachable(err) {
			err = fmt.Errorf("%s was not acquired: %w", c.name, err)
		} else {
			lock, err = r.TryAcquire(attempt, c.name, options...)
		}
		cancel()
		return lock, err
	}
}

// hold keeps the lock for d after CMD has ended. A signal ends the wait, as does a SIGTERM or
// Ctrl-C that came while CMD ran. Failed renewals do not: the lease outlasts an outage of the
// cluster, and its release would let another machine run the job again.
func (c *lockCommand) hold(ctx context.Context, lock *clientsdk.Lock, d time.Duration) {
	if d <= 0 || c.interrupt != (supervise.Interrupt{}) {
		return
	}
	ctx, stop := untilHangup(ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	select {
	case <-ctx.Done():
		return
	case <-lock.Context().Done():
	}
	cause := context.Cause(lock.Context())
	if !errors.As(cause, new(*clientsdk.LostError)) {
		<-ctx.Done()
		if lock.Remaining() > 0 {
			return
		}
	}
	fmt.Fprintf(c.errOut, "rollcall: the command has ended, but --min-hold was cut short: %v\n", cause)
}
