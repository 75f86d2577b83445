package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/lockname"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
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
	if h.lost != nil && (h.lost.cause == wire.CauseEvicted || h.lost.cause == wire.CauseReplaced) && !l.released.Load() {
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

// LockOption changes how a lock is acquired and held.
type LockOption func(*lockRequest)

// LockTTL sets the TTL of the lock's lease, 10 s by default. A holder that crashes blocks the
// lock for that long. A shorter TTL makes shorter network faults cost the lock.
func LockTTL(ttl time.Duration) LockOption { return func(r *lockRequest) { r.reg.TTL = ttl } }

// LockLimit lets up to n callers hold the lock at once, 1 by default and 1,000 at most. If callers
// name different limits, the lowest limit among the holders applies.
func LockLimit(n int) LockOption { return func(r *lockRequest) { r.limit = n } }

// LockAddress tells others where to reach the holder, like Registration.Address.
func LockAddress(address string) LockOption { return func(r *lockRequest) { r.reg.Address = address } }

// LockMeta attaches meta to the lock's lease, for others to read.
func LockMeta(meta map[string]string) LockOption { return func(r *lockRequest) { r.reg.Meta = meta } }

// LockStopMargin sets how long the holder has to stop: its context ends that long before the lease
// can expire. The default is a quarter of the TTL, and the maximum is half of it. A longer margin
// leaves less time to retry a renewal, so raise the TTL with it.
func LockStopMargin(d time.Duration) LockOption { return func(r *lockRequest) { r.margin = d } }

// LockHealth takes the lock from a holder that hangs. While the lock is held, check is called
// before every renewal, and must return within a sixth of the TTL. No renewal is sent while it
// fails. If that lasts until the stop margin begins, the lock is lost with an *UnwellError.
//
// Go cannot kill hung work, so the lease is then left to expire. If the work stops, its release
// hands the lock on sooner, and counts as a failure. [Client.Close] does not wait for a hung check.
func LockHealth(check func(context.Context) error) LockOption {
	return func(r *lockRequest) { r.health = check }
}

// LockMaxHold limits how long the holder may work. After d, the lock is lost with ErrMaxHold, and
// its lease is left to expire as for [LockHealth]. 0 means no limit.
func LockMaxHold(d time.Duration) LockOption { return func(r *lockRequest) { r.maxHold = d } }

// LockMinHold keeps the lock until d after it was acquired, so that a machine whose timer fires a
// little later does not run a short job again. [Lock.Release] and [Client.Lead] wait that long.
// If their context ends first, the client waits in the background, but not beyond [Client.Close].
// Use it with [Client.TryAcquire], which then retries for only half of d.
func LockMinHold(d time.Duration) LockOption { return func(r *lockRequest) { r.minHold = d } }

// LockPerRequest marks a lock that guards one request, order or file, and that nobody may take again.
// It gets no metrics and no incident of its own. If holders die or fail, their host gets one warning,
// which ends by itself. The lock excludes callers with and without the option alike.
func LockPerRequest() LockOption { return func(r *lockRequest) { r.perRequest = true } }

// lockRequest says for which lock a lease contends. The zero value is for none.
type lockRequest struct {
	name   string
	key    string // identifies the lock in the cluster; see package lockname
	try    bool
	limit  int
	margin time.Duration
	reg    *Registration // a pointer, because each Lease has a lockRequest

	deadline time.Time // of the wait; zero if it has none

	health           func(context.Context) error
	minHold, maxHold time.Duration
	scoped           bool // Lead releases the lock, so the caller cannot forget to
	perRequest       bool
}

// expectsHangs reports whether the lock is to pass on even if its holder never releases it.
func (r *lockRequest) expectsHangs() bool { return r.health != nil || r.maxHold > 0 }

func newLockRequest(name string, try bool, options []LockOption) lockRequest {
	r := lockRequest{name: name, key: lockname.Key(name), try: try, reg: &Registration{SingleEpoch: true}}
	for _, option := range options {
		option(&r)
	}
	if r.key != name {
		r.reg.Meta = maps.Collect(maps.All(r.reg.Meta)) // a copy that is never nil
		r.reg.Meta[lockname.MetaKey] = name
	}
	return r
}

func checkLockName(name string) error {
	if err := lockname.Check(name); err != nil {
		return call.InvalidField("lock", err.Error())
	}
	return nil
}

func (r *lockRequest) checkHolds() error {
	if d := min(r.minHold, r.maxHold); d < 0 {
		return call.InvalidField("hold", fmt.Sprintf("LockMinHold or LockMaxHold is %v: want 0 or more", d))
	}
	return nil
}

// checkMargin refuses a stop margin that does not fit a TTL; 0 is a TTL that is not known yet.
func (r *lockRequest) checkMargin(ttl time.Duration) error {
	if r.margin < 0 || ttl > 0 && r.margin > ttl/2 {
		return call.InvalidField("margin", fmt.Sprintf("the stop margin is %v: want 0 to %v, which is half of the TTL", r.margin, cmp.Or(ttl, wire.DefaultTTL)/2))
	}
	return nil
}

// stopMargin returns the margin for a lease of that TTL.
func (r *lockRequest) stopMargin(ttl time.Duration) time.Duration { return cmp.Or(r.margin, ttl/4) }

// LockState returns who holds a lock, and the first 100 who wait for it.
func (c *Client) LockState(ctx context.Context, name string, how ...ReadOption) (*wire.Lock, error) {
	return c.readLock(ctx, name, url.Values{}, how)
}

func (c *Client) readLock(ctx context.Context, name string, query url.Values, how []ReadOption) (*wire.Lock, error) {
	if err := checkLockName(name); err != nil {
		return nil, err
	}
	return readJSON[wire.Lock](ctx, c, wire.PathLocks+"/"+url.PathEscape(lockname.Key(name)), query, how)
}

// WatchLock delivers the state of a lock, and then the newest state after each change. It skips
// states that come and go while the caller is busy, and never goes back to an older one. It keeps
// trying while the cluster is unreachable or has no quorum, so a holder that it has delivered may
// have stopped. The last value has the error that ended the watch:
// the cause of ctx's end, or a refusal that no retry can change.
func (c *Client) WatchLock(ctx context.Context, name string) iter.Seq2[*wire.Lock, error] {
	return stream(ctx, c, func(ctx context.Context, yield func(*wire.Lock) bool) error {
		var from Origin
		query := url.Values{}
		for failures := 0; ; {
			lock, err := c.readLock(ctx, name, query, []ReadOption{AtLeast(from.Revision), From(&from)})
			if err != nil {
				if ctx.Err() != nil || transport.IsDefinite(err) && !(query.Has(transport.ParamWait) && c.transport.AwaitsToken(err)) {
					return cmp.Or(context.Cause(ctx), err)
				}
				if failures++; failures == 1 {
					c.log.Warn("the watch of a lock has no connection; retrying", "lock", name, "error", err)
				}
				backoff.Sleep(ctx, c.transport.Retry.PauseBefore(failures))
				continue
			}
			version := strconv.FormatUint(lock.Version, 10)
			if version != query.Get("version") && !yield(lock) {
				return errEnough
			}
			failures = 0
			query.Set("version", version)
			query.Set(transport.ParamWait, strconv.FormatInt(wire.DefaultWait.Milliseconds(), 10))
		}
	})
}

// Locks returns the locks that have holders, waiters or blocked slots, by name.
func (c *Client) Locks(ctx context.Context, how ...ReadOption) ([]wire.LockSummary, error) {
	return call.Collect(readPages(ctx, c, wire.PathLocks, Query{}, how, func(p *wire.LocksPage) ([]wire.LockSummary, string) {
		return p.Locks, p.NextCursor
	}))
}
