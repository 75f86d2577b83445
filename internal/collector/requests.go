package collector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// Beat renews one lease. The caller has verified that the epoch belongs to the id that
// the client named. Beat returns the result when the renewal is committed. It returns
// ErrOverloaded if too many beats are waiting, and ErrNoLeader if ctx or
// Config.Timeout ends first. In that case the renewal may still be committed.
func (c *Collector) Beat(ctx context.Context, epoch, seq uint64) (registry.BeatResult, Commit, error) {
	u, ticket, err := c.joinBeat(epoch, seq)
	if err != nil {
		return registry.BeatResult{}, Commit{}, err
	}
	if err := c.awaitDone(ctx, u.done); err != nil {
		c.abandonRequest(u, ticket, err)
		return registry.BeatResult{}, Commit{}, err
	}
	return u.beatResult(ticket)
}

// joinBeat adds a beat to the waiting unit of single beats. Its speed matters: it runs
// for every heartbeat.
func (c *Collector) joinBeat(epoch, seq uint64) (*unit, int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.joinBeatLocked(epoch, seq, time.Time{})
}

// joinBeatLocked is joinBeat for callers that hold the lock.
func (c *Collector) joinBeatLocked(epoch, seq uint64, due time.Time) (*unit, int, error) {
	one := load{beats: 1, singles: 1}
	if err := c.checkRoom(one); err != nil {
		return nil, 0, err
	}
	c.noteArrival(&one, due)
	if c.beatUnit == nil {
		c.beatUnit = newBeatUnit(c.usualBeats + c.usualBeats/8 + 16)
		c.appendUnit(c.beatUnit)
	}
	u := c.beatUnit
	ticket := u.addBeat(epoch, seq)
	c.waiting.add(one)
	if ticket+1 == c.cfg.MaxBatchBeats {
		c.beatUnit = nil
	}
	c.wakeRun()
	return u, ticket, nil
}

// Beats renews many leases of a namespace. With ns "" the caller has verified every
// epoch. There is one result for each beat, in the same order. After an error the
// collector may still use beats, so the caller must not change them.
func (c *Collector) Beats(ctx context.Context, ns string, beats registry.Beats) ([]registry.BeatResult, Commit, error) {
	return c.BeatsBy(ctx, ns, beats, time.Time{})
}

// BeatsBy is Beats for renewals that wait for other requests until due, which may be zero.
func (c *Collector) BeatsBy(ctx context.Context, ns string, beats registry.Beats, due time.Time) ([]registry.BeatResult, Commit, error) {
	if len(beats)%registry.BeatSize != 0 || beats.Len() > c.cfg.MaxGroup {
		return nil, Commit{}, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(beats))
	}
	result, commit, err := c.propose(ctx, &registry.Renew{NS: ns, Beats: beats}, due, 0, nil)
	return result.Beats, commit, err
}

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
	return c.propose(ctx, cmd, time.Time{}, step, onQueued)
}

func (c *Collector) propose(ctx context.Context, cmd registry.Command, due time.Time, step time.Duration, onQueued func()) (registry.Result, Commit, error) {
	u := c.newCommandUnit(cmd)
	if c.cfg.MayDefer != nil && c.cfg.MayDefer(cmd) {
		step = deferStep
	}
	c.mu.Lock()
	if step > 0 {
		c.deferUnit(u, step)
	}
	err := c.enqueueUnit(u, due)
	c.mu.Unlock()
	if err != nil {
		return registry.Result{}, Commit{}, err
	}
	if onQueued != nil {
		onQueued()
	}
	if err := c.awaitDone(ctx, u.done); err != nil {
		c.abandonRequest(u, 0, err)
		return registry.Result{}, Commit{}, err
	}
	if u.err != nil {
		return registry.Result{}, Commit{}, u.err
	}

	commit := u.commit
	if !due.IsZero() {
		commit.WaitEnded = u.waitEnded
	}
	return u.results[0], commit, nil
}

// Barrier returns the index of a committed entry that was proposed after the call. That
// is the entry of the next batch, or an empty entry if nothing else is waiting.
func (c *Collector) Barrier(ctx context.Context) (index uint64, err error) {
	u, err := c.joinBarrier()
	if err != nil {
		return 0, err
	}
	if err := c.awaitDone(ctx, u.done); err != nil {
		c.abandonUnit(u)
		return 0, err
	}
	return u.commit.Index, u.err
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

// awaitDone returns nil when done is closed, or the reason why the caller must stop
// waiting.
func (c *Collector) awaitDone(ctx context.Context, done <-chan struct{}) error {
	var timeout <-chan time.Time
	if c.cfg.Timeout > 0 {
		timer := c.timers.Get().(*time.Timer)
		timer.Reset(c.cfg.Timeout)
		defer c.timers.Put(timer)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrNoLeader, context.Cause(ctx))
	case <-timeout:
		return fmt.Errorf("%w: %w", ErrNoLeader, errTimeout)
	}
}

// abandonRequest is called when a caller has stopped waiting because of err. ticket is 0
// unless the request is a single beat. The request is never retried. If it is still queued
// it is dropped, except for a renewal that timed out behind a working sink: the leader
// counts time while commits are slow, so it has to get every renewal.
func (c *Collector) abandonRequest(u *unit, ticket int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandonRequestLocked(u, ticket, err)
}

// abandonRequestLocked is abandonRequest for callers that hold the lock.
func (c *Collector) abandonRequestLocked(u *unit, ticket int, err error) {
	timedOut := errors.Is(err, errTimeout) || errors.Is(err, context.DeadlineExceeded)
	if timedOut && u.queue == &c.renewals && c.attached.sink != nil && c.attached.failures == 0 {
		u.timedOut = append(u.timedOut, ticket)
		return
	}
	u.abandoned = append(u.abandoned, ticket)
	c.abandonLocked(u)
}

// abandonUnit is called when one caller of a unit has given up. Without any callers a
// waiting unit is removed from its queue, and one in flight is not retried.
func (c *Collector) abandonUnit(u *unit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandonLocked(u)
}

// abandonLocked is abandonUnit for callers that hold the lock.
func (c *Collector) abandonLocked(u *unit) {
	u.waiters--
	if u.waiters == 0 && u.queue != nil {
		c.removeUnit(u)
	}
}

// beatUnitsPerTimeout is into how many units the single beats of one Config.Timeout
// are divided while there is no leader.
const beatUnitsPerTimeout = 8

// BeatWaiter receives the results of beats from BeatLater.
type BeatWaiter interface {
	// BeatDone is called exactly once for each token, from any goroutine and possibly
	// before BeatLater returns. It must neither block nor call the Collector.
	BeatDone(token uint64, r registry.BeatResult, at Commit, err error)
}

// callback is the BeatWaiter of one beat.
type callback struct {
	waiter BeatWaiter
	token  uint64
	ticket int
}

// BeatLater is Beat for callers with many beats at a time. It does not block, and
// passes the result to w. All these beats in one unit share a timer, which limits the
// wait of the first one to Config.Timeout. So that the others can wait nearly as long,
// a unit accepts no more beats after an eighth of that time.
//
// Until due, which may be zero, the beat waits for other requests.
func (c *Collector) BeatLater(epoch, seq uint64, due time.Time, w BeatWaiter, token uint64) {
	if err := c.joinWithCallback(epoch, seq, due, w, token); err != nil {
		w.BeatDone(token, registry.BeatResult{}, Commit{}, err)
	}
}

func (c *Collector) joinWithCallback(epoch, seq uint64, due time.Time, w BeatWaiter, token uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.beatUnitIsOld() {
		c.beatUnit = nil // the old unit keeps waiting, and this beat begins a new one
	}
	u, ticket, err := c.joinBeatLocked(epoch, seq, due)
	if err != nil {
		return err
	}
	u.callbacks = append(u.callbacks, callback{w, token, ticket})
	if u.timeout == nil && c.cfg.Timeout > 0 {
		u.timeout = time.AfterFunc(c.cfg.Timeout, func() { c.expireCallbacks(u) })
	}
	return nil
}

// beatUnitIsOld says whether the unit of single beats has waited too long to accept
// more.
func (c *Collector) beatUnitIsOld() bool {
	return c.beatUnit != nil && c.cfg.Timeout > 0 && time.Since(c.beatUnit.since) > c.cfg.Timeout/beatUnitsPerTimeout
}

// expireCallbacks calls the callbacks of a unit that has waited for Config.Timeout
// with an error.
func (c *Collector) expireCallbacks(u *unit) {
	c.mu.Lock()
	lost := u.takeCallbacks()
	for _, l := range lost {
		c.abandonRequestLocked(u, l.ticket, errTimeout)
	}
	c.mu.Unlock()
	for _, l := range lost {
		l.waiter.BeatDone(l.token, registry.BeatResult{}, Commit{}, fmt.Errorf("%w: %w", ErrNoLeader, errTimeout))
	}
}

// takeCallbacks removes the callbacks from a unit and returns them. The caller holds
// the lock, and must call the callbacks after it has released it. Beats that join the
// unit later start a new timer.
func (u *unit) takeCallbacks() []callback {
	if u.timeout != nil {
		u.timeout.Stop()
	}
	told := u.callbacks
	u.callbacks, u.timeout = nil, nil
	return told
}

// notifyCallers calls the callbacks with their results. It may be called only after
// results, commit and err were set.
func (u *unit) notifyCallers(told []callback) {
	for _, l := range told {
		r, at, err := u.beatResult(l.ticket)
		l.waiter.BeatDone(l.token, r, at, err)
	}
}
