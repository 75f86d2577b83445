package collector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// Propose proposes one command, and returns its result when it is committed. If the
// error is ErrNoLeader, but not ErrNotSent, the command may have been committed.
func (c *Collector) Propose(ctx context.Context, cmd registry.Command) (registry.Result, Commit, error) {
	return c.ProposeInOrder(ctx, cmd, 0, nil)
}

// ProposeInOrder is Propose for callers whose further commands must come after this
// one. It calls onQueued, unless that is nil, when the command has its place in the queue.
// A change of the leader may change the order.
//
// If step is positive, the command waits for others until the wall clock shows a multiple of it.
func (c *Collector) ProposeInOrder(ctx context.Context, cmd registry.Command, step time.Duration, onQueued func()) (registry.Result, Commit, error) {
	u := c.newCommandUnit(cmd)
	u.done = make(chan struct{})
	if c.cfg.MayDefer != nil && c.cfg.MayDefer(cmd) {
		step = deferStep
	}

	if err := c.enqueueCommand(u, step); err != nil {
		return registry.Result{}, Commit{}, err
	}
	if onQueued != nil {
		onQueued()
	}

	if err := c.awaitUnit(ctx, u); err != nil {
		return registry.Result{}, Commit{}, err
	}
	return u.results[0], u.commit, nil
}

func (c *Collector) enqueueCommand(u *unit, step time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if step > 0 {
		c.deferUnit(u, step)
	}
	return c.enqueueUnit(u, time.Time{})
}

// Barrier returns the index of a committed entry that was proposed after the call. That
// is the entry of the next batch, or an empty entry if nothing else is waiting.
func (c *Collector) Barrier(ctx context.Context) (index uint64, err error) {
	u, err := c.joinBarrier()
	if err != nil {
		return 0, err
	}
	if err := c.awaitUnit(ctx, u); err != nil {
		return 0, err
	}
	return u.commit.Index, nil
}

// joinBarrier returns the waiting barrier, or creates one. All callers that wait at the
// same time share it.
func (c *Collector) joinBarrier() (*unit, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.barrier != nil {
		c.barrier.waiters++
		return c.barrier, nil
	}
	u := newUnit()
	u.done = make(chan struct{})
	if err := c.enqueueUnit(u, time.Time{}); err != nil {
		return nil, err
	}
	c.barrier = u
	return u, nil
}

// ProposeFrame proposes the commands of a follower's frame in one batch. It calls done
// exactly once, possibly before it returns. done must not block. It gets one result for
// each command, or ErrOverloaded, or ErrNotSent if this node does not lead and nothing
// was proposed, or another error of the sink. The collector never retries a frame,
// because the follower does.
func (c *Collector) ProposeFrame(b Batch, done func([]registry.Result, Commit, error)) {
	u := c.newCommandUnit(b.Commands...)
	u.reply, u.retryable = done, false
	var due time.Time
	if b.Background {
		due = time.Now().Add(Handover)
	}
	if err := c.enqueueFrame(u, due); err != nil {
		done(nil, Commit{}, err)
	}
}

// newCommandUnit is newUnit for commands that Config.MayLinger may allow to linger.
func (c *Collector) newCommandUnit(commands ...registry.Command) *unit {
	u := newUnit(commands...)
	urgent := func(cmd registry.Command) bool { return c.cfg.MayLinger == nil || !c.cfg.MayLinger(cmd) }
	if len(commands) > 0 && !slices.ContainsFunc(commands, urgent) {
		u.load.urgent = 0
	}
	return u
}

func (c *Collector) enqueueFrame(u *unit, due time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.attached.leading {
		return fmt.Errorf("%w: this node is not the leader", ErrNotSent)
	}
	return c.enqueueUnit(u, due)
}

// awaitUnit waits until a unit has ended, and returns its error. If ctx or Config.Timeout ends first,
// the caller gives the unit up.
func (c *Collector) awaitUnit(ctx context.Context, u *unit) (err error) {
	var timeout <-chan time.Time
	if c.cfg.Timeout > 0 {
		timer := c.timers.Get().(*time.Timer)
		timer.Reset(c.cfg.Timeout)
		defer c.timers.Put(timer)
		defer timer.Stop()
		timeout = timer.C
	}

	select {
	case <-u.done:
		return u.err
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", ErrNoLeader, context.Cause(ctx))
	case <-timeout:
		err = errTimeout
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandonLocked(u, err)
	return err
}

// abandonLocked is called when a waiter has given up a unit because of err. A unit without waiters is
// never retried. If it is still queued it is dropped, except for renewals that timed out behind a
// working sink: the leader counts time while commits are slow, so it has to get every renewal.
func (c *Collector) abandonLocked(u *unit, err error) {
	u.waiters--
	if u.waiters > 0 || u.queue == nil {
		return
	}

	sinkWorks := c.attached.sink != nil && c.attached.failures == 0
	if u.queue == &c.renewals && sinkWorks && errors.Is(err, errTimeout) {
		return
	}
	c.removeUnit(u)
}
