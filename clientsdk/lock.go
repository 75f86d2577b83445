package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/callback"
)

var (
	// ErrLocked is returned by [Client.TryAcquire] if the caller would have to wait.
	ErrLocked = errors.New("the lock is not free")
	// ErrLockLost says that the holder of a lock must stop, because the cluster has ended its
	// lease or because the lease could not be renewed in time.
	ErrLockLost = errors.New("the lock is lost")
	// ErrMaxHold is the reason for ErrLockLost when the time of [LockMaxHold] has passed.
	ErrMaxHold = errors.New("the maximum hold time has passed")
	// ErrLockNotReleased refuses a caller that would wait forever behind its own client.
	ErrLockNotReleased = errors.New("this client has lost the lock but not released it, which blocks all waiters: call Lock.Release first, or use Lead")

	errLockReleased = errors.New("the lock was released")
)

// leadReleaseTimeout is how long Lead waits for the release of its lock. After that the client
// keeps trying in the background.
const leadReleaseTimeout = 2 * time.Second

// Lead waits for the lock of that name, calls run while it holds the lock, and then releases
// it. Callers get the lock in the order of their arrival. epoch is a fencing token: it is greater
// than the epochs of all earlier holders. A name is any text of up to 255 bytes without control
// characters.
//
// The context of run ends with ctx, and when the lock is lost: see [Lock.Context]. run must then
// return within the stop margin, which is a quarter of the TTL by default.
//
// Lead calls run at most once, and returns its error. If the lock was lost before run returned,
// the error wraps ErrLockLost. To stand for election again, call Lead again.
//
// If run panics, the lease ends as failed. An error does not count as a failure, since the caller
// may handle it: to report one, use [Client.Acquire] and [Lock.ReleaseFailed].
func (c *Client) Lead(ctx context.Context, name string, run func(ctx context.Context, epoch uint64) error, options ...LockOption) error {
	request := newLockRequest(name, false, options)
	request.scoped = true
	lock, err := c.acquire(ctx, ctx, request)
	if err != nil {
		return err
	}
	returned := false
	defer func() {
		wait := ctx
		if !returned {
			lock.lease.failure.Store(new(cmp.Or(currentPanic(), "the leader's function panicked or ended its goroutine")))
			wait = lock.ctx // finishWork ends it, so the minimum hold does not delay a panic
		}
		if !lock.finishWork(wait) {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leadReleaseTimeout)
		defer cancel()
		if err := lock.Release(ctx); err != nil {
			c.log.Warn("the lock is not released yet; retrying in the background", "lock", name, "error", err)
		}
	}()
	err = run(lock.Context(), lock.Epoch())
	returned = true
	lost := context.Cause(lock.ctx)
	if !errors.Is(lost, ErrLockLost) {
		_, lost = lock.check()
	}
	switch {
	case lost == nil || errors.Is(err, ErrLockLost):
		return err
	case err == nil || errors.Is(err, context.Canceled):
		return lost
	default:
		return fmt.Errorf("%w: %w", lost, err)
	}
}

// Acquire waits for the lock of that name, in the order of arrival. The caller holds the lock
// until [Lock.Context] ends, and must call [Lock.Release] in any case. The lock is not reentrant.
//
// ctx bounds only the waiting. Acquire keeps waiting while the cluster is unreachable, and joins
// the end of the queue again if its lease expires meanwhile. It fails if ctx ends, if the cluster
// refuses the request, or with a *LostError if an operator evicts the waiting lease. It fails with
// ErrLockNotReleased if the client has lost this lock and not released it within the stop margin.
func (c *Client) Acquire(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.acquire(ctx, context.WithoutCancel(ctx), newLockRequest(name, false, options))
}

// TryAcquire is [Client.Acquire] without a place in the queue: if the caller would have to
// wait, the error wraps ErrLocked. It still retries until ctx ends while the cluster is
// unreachable, overloaded or over a quota.
//
// With [LockMinHold] it gives up after half of the hold, or after a second if that is longer, and the
// error wraps [context.DeadlineExceeded]. Later, another machine may have run the job and released
// the lock. The other half allows for clocks that differ.
func (c *Client) TryAcquire(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	request := newLockRequest(name, true, options)
	if request.minHold > 0 {
		timeout := max(request.minHold/2, time.Second)
		tooLate := fmt.Errorf("gave up after %v, because another machine may have run the job by now: %w", timeout, context.DeadlineExceeded)

		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, tooLate)
		defer cancel()
	}
	return c.acquire(ctx, context.WithoutCancel(ctx), request)
}

// Lock is a lock that the caller has acquired. It is safe for concurrent use.
type Lock struct {
	lease    *Lease
	name     string
	epoch    uint64
	margin   time.Duration
	acquired bootclock.Instant

	ctx      context.Context
	stop     context.CancelCauseFunc
	released atomic.Bool // the work has stopped; the lease may last until the minimum hold ends
	checking atomic.Bool // the health check is running
	losing   sync.Once
	loss     atomic.Pointer[lockLoss] // nil until the lock is lost
}

type lockLoss struct {
	err error
	at  bootclock.Instant
}

// newLock returns the lock that a lease holds. Its context derives from parent.
func newLock(parent context.Context, lease *Lease) *Lock {
	l := &Lock{lease: lease, name: lease.lock.name, epoch: lease.currentHold().epoch, margin: lease.lock.stopMargin(lease.TTL())}
	l.acquired = lease.client.clock.Now()
	l.ctx, l.stop = context.WithCancelCause(parent)
	if !lease.client.spawn(l.guard) {
		_ = l.lose(ErrClosed)
	}
	return l
}

// Context returns a context that ends when the holder must stop working:
//
//   - when no more than the stop margin is left before the lease can expire, by this machine's
//     clock and whether or not the cluster can be reached;
//   - when the client learns that the cluster has ended the lease, or is closed;
//   - when [LockHealth] or [LockMaxHold] takes the lock away;
//   - when Release is called.
//
// In all but the last case, [context.Cause] wraps ErrLockLost. The Err method reads the clock, so
// it is right even at the instant at which a paused process resumes.
func (l *Lock) Context() context.Context { return lockContext{l.ctx, l} }

type lockContext struct {
	context.Context
	lock *Lock
}

func (c lockContext) Err() error {
	if c.Context.Err() == nil {
		_, _ = c.lock.check()
	}
	return c.Context.Err()
}

// Epoch returns the fencing token, which is greater than the epochs of all earlier holders. It
// never changes.
func (l *Lock) Epoch() uint64 { return l.epoch }

// ID returns the id of the holder's lease, by which others see it and operators can evict it.
func (l *Lock) ID() string { return l.lease.ID() }

// TTL returns the TTL that the cluster has granted.
func (l *Lock) TTL() time.Duration { return l.lease.TTL() }

// Remaining returns for how long nobody else can get this holder's slot, even if no further
// renewal is acknowledged. On Linux, the time in which the machine sleeps counts too.
func (l *Lock) Remaining() time.Duration {
	h := l.lease.currentHold()
	if h.lost != nil && (h.lost.Cause == Evicted || h.lost.Cause == Replaced) && !l.released.Load() {
		h.ended = false // the cluster blocks the slot
	}
	return h.remaining(l.lease.client.clock)
}

// Release ends the lock's context and hands the lock to the next waiter, so call it only when
// the work has stopped. Until then the client renews the lease, even after the context has ended;
// see [LockHealth] for work that may hang.
//
// Release returns nil if the lock was lost or released before. After an error, the client keeps
// trying in the background, as for [Lease.Leave].
//
// Release reports no failure, even during a panic, because a caller may recover it. [Client.Lead] does.
func (l *Lock) Release(ctx context.Context) error {
	if !l.finishWork(ctx) {
		return fmt.Errorf("release lock %s after its minimum hold: %w", l.name, context.Cause(ctx))
	}
	if _, err := l.lease.Leave(ctx); err != nil {
		return fmt.Errorf("release lock %s: %w", l.name, err)
	}
	return nil
}

// finishWork ends the lock's context and waits for the minimum hold. If ctx ends first, it leaves
// the release to a goroutine and returns false.
func (l *Lock) finishWork(ctx context.Context) bool {
	l.released.Store(true)
	l.stop(errLockReleased)
	c := l.lease.client
	return l.awaitMinHold(ctx) || !c.spawn(func() {
		ctx, cancel := c.contextPastClose(ctx, closeGrace)
		defer cancel()
		l.awaitMinHold(ctx)
		_, _ = l.lease.Leave(ctx) // it retries in the background
	})
}

// awaitMinHold returns false if ctx ends before the lease may be released.
func (l *Lock) awaitMinHold(ctx context.Context) bool {
	left := l.lease.lock.minHold - time.Since(l.acquired.At)
	if left <= 0 || l.loss.Load() != nil {
		return true
	}
	select {
	case <-time.After(left):
	case <-l.lease.Done():
	case <-ctx.Done():
		return false
	}
	return true
}

// ReleaseFailed is [Lock.Release] for a holder whose work has failed. See [Lease.LeaveFailed].
// If the report is refused, as by a proxy, it releases the lock without it.
func (l *Lock) ReleaseFailed(ctx context.Context, reason string) error {
	l.lease.failure.Store(&reason)
	return l.Release(ctx)
}

// checkHealth calls the check of LockHealth while work is running. l is nil for a waiter.
func (l *Lock) checkHealth(ctx context.Context) error {
	if l == nil || l.released.Load() {
		return nil
	}
	l.checking.Store(true)
	defer l.checking.Store(false)
	result := make(chan error, 1)
	go func() { // Close must not wait for it: the check may be stuck on a mutex of the hung work
		result <- callback.Run(l.lease.client.log, "LockHealth", func() error { return l.lease.lock.health(ctx) })
	}()
	select {
	case err := <-result:
		return err
	case <-l.lease.ctx.Done():
		return context.Cause(l.lease.ctx)
	}
}

// guard ends the lock's context in time. Timers stand still while the machine sleeps, so it
// also reads the clock now and then.
func (l *Lock) guard() {
	every := pace{l.TTL()}.clockCheck()
	timer := time.NewTimer(every)
	defer timer.Stop()
	stopped := l.ctx.Done()
	if l.lease.lock.expectsHangs() {
		stopped = nil // work can also hang after the caller of Lead has cancelled it
	}
	for !l.released.Load() {
		left, lost := l.check()
		if lost != nil {
			return
		}
		timer.Reset(min(left, every))
		select {
		case <-timer.C:
		case <-l.lease.Done():
			_ = l.lose(l.lease.Err())
			return
		case <-stopped:
			return
		}
	}
}

// check returns the time until the holder must stop. If none is left, it ends the lock's context
// and returns the reason.
func (l *Lock) check() (time.Duration, error) {
	if loss := l.loss.Load(); loss != nil {
		return 0, l.lose(loss.err) // waits until the context has ended
	}
	h, clock := l.lease.currentHold(), l.lease.client.clock
	left := h.remaining(clock) - l.margin
	if limit := l.lease.lock.maxHold; limit > 0 && left > 0 {
		if left = min(left, limit-clock.Since(l.acquired)); left <= 0 {
			return 0, l.lose(fmt.Errorf("%w (%v)", ErrMaxHold, limit))
		}
	}
	if left > 0 {
		return left, nil
	}
	why := fmt.Errorf("no renewal was acknowledged for %v", (h.ttl - l.margin).Round(time.Millisecond))
	switch last := l.lease.Status().Err; {
	case h.lost != nil:
		why = h.lost
	case errors.As(last, new(*UnwellError)):
		why = last
	case last != nil:
		why = fmt.Errorf("%w (%w)", why, last)
	case l.checking.Load(): // a long margin can begin before the check times out
		why = &UnwellError{Err: ErrHealthTimeout}
	}
	return 0, l.lose(why)
}

// lose ends the lock's context with an error that wraps ErrLockLost and why. It returns the error
// of the first call.
func (l *Lock) lose(why error) error {
	l.losing.Do(func() {
		c, err := l.lease.client, fmt.Errorf("%s: %w: %w", l.name, ErrLockLost, why)
		if errors.Is(why, ErrMaxHold) || errors.As(why, new(*UnwellError)) {
			l.lease.failure.Store(new(why.Error()))
		}
		l.loss.Store(&lockLoss{err, c.clock.Now()})
		if l.lease.lock.expectsHangs() {
			l.lease.cancel(err)
		} else if !l.lease.lock.scoped && l.lease.ctx.Err() == nil {
			c.lostLocks.Store(l.name, l)
			context.AfterFunc(l.lease.ctx, func() { c.lostLocks.CompareAndDelete(l.name, l) })
		}
		l.stop(err)
	})
	return l.loss.Load().err
}
