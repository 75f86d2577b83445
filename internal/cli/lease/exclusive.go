package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// runExclusively runs the command under a lease that has been granted, and returns its exit
// code.
func (c *runCommand) runExclusively(ctx context.Context, r *clientsdk.Client, lease *clientsdk.Lease, checks *startupChecks) (int, error) {
	epoch := lease.Epoch()
	if err := c.checkGrace(lease.TTL()); err != nil {
		return 0, err
	}
	if err := c.outwaitPredecessors(ctx, r, lease, epoch); err != nil {
		return 0, err
	}
	result, err := c.runGuarded(ctx, private.Of(lease), lease.Done(), checks, environment(&c.Connection, lease.ID(), epoch))
	if err != nil || !result.Stopped {
		return result.Code, err
	}
	if gone, ok := errors.AsType[*clientsdk.LostError](lease.Err()); ok && !errors.Is(gone, clientsdk.ErrExpired) && !errors.Is(gone, clientsdk.ErrUnknown) {
		return result.Code, nil // somebody has ended the lease on purpose, as reportLeaseStates says
	}
	// Exit code 0 would tell a service manager not to start the command again.
	return 0, exit.WithCode(cmp.Or(result.Code, exit.Lost), errors.New("the command was stopped, because its lease was not renewed in time"))
}

// outwaitPredecessors returns when all earlier holders of the id must have stopped. A holder
// that was evicted or replaced may not know it, and run on until its TTL is over.
func (c *runCommand) outwaitPredecessors(ctx context.Context, r *clientsdk.Client, lease *clientsdk.Lease, epoch uint64) error {
	if c.id == "" {
		return nil
	}
	events, err := admin.New(r).History(ctx, c.id, 0, clientsdk.AtLeast(lease.Revision()))
	rest := predecessorsRest(events, epoch)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		rest = lease.TTL()
		fmt.Fprintf(c.errOut, "rollcall: waiting %v, because an earlier holder of %s may still run, and its history cannot be read: %v\n", rest, c.id, err)
	case rest > 0:
		fmt.Fprintf(c.errOut, "rollcall: waiting %s, because an earlier holder of %s was evicted or replaced and may still run\n", render.Milliseconds(rest.Milliseconds()), c.id)
	}
	select {
	case <-time.After(rest):
	case <-ctx.Done(): // runGuarded reports it
	case <-lease.Done():
	}
	if err := lease.Err(); err != nil {
		return fmt.Errorf("the command was not started: %w", err)
	}
	return nil
}

// predecessorsRest returns for how long after the grant of epoch an earlier holder may run.
// events are the id's history, newest first. Every end record counts, not only the last one:
// a holder in between may have left while it waited.
func predecessorsRest(events []wire.Event, epoch uint64) (rest time.Duration) {
	var granted wire.Time
	for _, e := range events {
		if e.Epoch == epoch {
			granted = e.At
		}
		end := e.Certificate
		if end == nil || end.Epoch >= epoch {
			continue
		}
		if end.Cause == wire.CauseEvicted || end.Cause == wire.CauseReplaced {
			passed := max(int64(granted)-int64(end.At), 0)
			rest = max(rest, time.Duration(end.TTLMS-passed)*time.Millisecond)
		}
	}
	return rest
}
