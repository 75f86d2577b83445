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
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// try acquires the lock if it is free. With --wait 0, it first waits silently for an unavailable
// cluster. That wait ends after half of --min-hold, so that a machine that has already run the
// job still holds the lock.
func (c *lockCommand) try(ctx context.Context, r *clientsdk.Client, options []clientsdk.LockOption) (*clientsdk.Lock, error) {
	timeout := c.Timeout * time.Duration(len(c.Addr)) // each endpoint gets its chance
	giveUp := time.Now().Add(cmp.Or(min(c.minHold/2, time.Minute), timeout))
	deadline := time.Now().Add(c.minHold / 2)
	for {
		attempt, cancel := c.within(ctx, max(c.wait, timeout))
		var err error
		if !c.forever && c.wait == 0 { // unlike TryAcquire, a read logs nothing, and gives up after a few tries
			_, err = r.LockState(attempt, c.name, call.Leader)
		}
		if (clientsdk.IsRetryable(err) || attempt.Err() != nil) && ctx.Err() == nil && time.Now().Before(giveUp) {
			cancel()
			backoff.Sleep(ctx, backoff.HalfJitter(250*time.Millisecond))
			continue
		}
		var lock *clientsdk.Lock
		if errors.Is(err, wire.CodeNoLeader) || transport.IsUnreachable(err) {
			err = fmt.Errorf("%s was not acquired: %w", c.name, err)
		} else {
			lock, err = c.tryBefore(attempt, deadline, r, options)
		}
		cancel()
		return lock, err
	}
}

// tryBefore is TryAcquire, but a cron job does not take the lock after the deadline. A request that
// began in time may have hung in a partition for longer than --min-hold. A hold of under two
// seconds sets no deadline, which a healthy but slow cluster could miss.
func (c *lockCommand) tryBefore(ctx context.Context, deadline time.Time, r *clientsdk.Client, options []clientsdk.LockOption) (*clientsdk.Lock, error) {
	if !c.forever && c.wait == 0 && c.minHold >= 2*time.Second {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, deadline, errors.New("gave up after half of --min-hold, because another machine may have run the job by now"))
		defer cancel()
	}
	return r.TryAcquire(ctx, c.name, options...)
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
		if private.Of(lock).Remaining() > 0 {
			return
		}
	}
	fmt.Fprintf(c.errOut, "rollcall: the command has ended, but --min-hold was cut short: %v\n", cause)
}
