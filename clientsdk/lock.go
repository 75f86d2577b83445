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
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

var (
	// ErrLocked is returned by [Client.TryAcquire].
	ErrLocked = errors.New("the lock is not free")
	// ErrLockLost says that the holder must stop.
	ErrLockLost = errors.New("the lock is lost")
	// ErrMaxHold comes with ErrLockLost after [LockMaxHold].
	ErrMaxHold = errors.New("the maximum hold time has passed")
	// ErrLockNotReleased refuses a caller that would wait forever.
	ErrLockNotReleased = errors.New("this client has lost the lock but not released it, which blocks all waiters: call Lock.Release first, or use Lead")

	errLockReleased = errors.New("the lock was released")
)

// leadReleaseTimeout is how long Lead waits for the release of its lock. After that the client
// keeps trying in the background.
const leadReleaseTimeout = 2 * time.Second

// Lead elects a leader: it waits for the named lock as [Client.Acquire] does, calls run once, and
// releases the lock. epoch is a fencing token, greater than those of all earlier holders.
//
// The context of run ends with ctx, or when the lock is lost. run must then return within
// [LockStopMargin]. Lead returns the error of the wait or of run. After a loss its error wraps
// ErrLockLost, whatever run returns. To stand for election again, call Lead again.
//
// A panic of run is reported to the cluster as a failure. An error is not.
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

// Acquire waits for the named lock in the order of arrival, through any outage. ctx bounds only that
// wait. Work until [Lock.Context] ends, and always call [Lock.Release]. A name is any text of up to
// 255 bytes without control characters. Locks are not reentrant.
//
// Acquire fails if ctx ends, if the cluster refuses the request, or if an operator evicts the waiter.
func (c *Client) Acquire(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.acquire(ctx, context.WithoutCancel(ctx), newLockRequest(name, false, options))
}

// TryAcquire is [Client.Acquire] that fails with ErrLocked instead of queueing. It still retries
// through an outage until ctx ends. With [LockMinHold] it gives up after half of the hold, at least
// 1 s, because another machine may have run the job by then.
func (c *Client) TryAcquire(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	request := newLockRequest(name, true, options)
	if request.minHold > 0 {
		timeout := max(request.minHold/2, time.Second) // the other half allows for clocks that differ
		tooLate := fmt.Errorf("gave up after %v, because another machine may have run the job by now: %w", timeout, context.DeadlineExceeded)

		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, tooLate)
		defer cancel()
	}
	return c.acquire(ctx, context.WithoutCancel(ctx), request)
}

// Lock is an acquired lock. It is safe for concurrent use.
type Lock struct {
	lockShared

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
	l.lockShared = private.NewField[holding.Hold](lockInternals{l})
	l.acquired = lease.client.clock.Now()
	l.ctx, l.stop = context.WithCancelCause(parent)
	if !lease.client.spawn(l.guard) {
		_ = l.lose(ErrClosed)
	}
	return l
}

// Context ends at Release, or when the lock is lost: its renewals fail until the stop margin begins,
// the cluster has ended it, or the client is closed. [context.Cause] then wraps ErrLockLost. The Err
// method reads the clock, so it is right even just after a pause of the process.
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

// Epoch returns the fencing token, which is greater than those of all earlier holders.
func (l *Lock) Epoch() uint64 { return l.epoch }

// ID returns the id of the holder's lease.
func (l *Lock) ID() string { return l.lease.ID() }

// Release hands the lock on, so call it when the work has stopped. Until then the client renews the
// lock, even after its context has ended. Release may be repeated, finishes in the background as
// [Lease.Leave] does, and reports no panic.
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

// ReleaseFailed is [Lock.Release] that reports a failure, as [Lease.LeaveFailed] does.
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
	every := pace{l.lease.TTL()}.clockCheck()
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
	switch last := l.lease.currentStatus().Err; {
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

// LockTTL sets how long a crashed holder blocks the lock (default 10 s). With a shorter TTL, shorter
// network faults cost the lock.
func LockTTL(ttl time.Duration) LockOption { return func(r *lockRequest) { r.reg.TTL = ttl } }

// LockLimit allows n holders at once (default 1, at most 1,000). The lowest limit among them applies.
func LockLimit(n int) LockOption { return func(r *lockRequest) { r.limit = n } }

// LockAddress tells others where to reach the holder, like Registration.Address.
func LockAddress(address string) LockOption { return func(r *lockRequest) { r.reg.Address = address } }

// LockMeta attaches meta for others to read.
func LockMeta(meta map[string]string) LockOption { return func(r *lockRequest) { r.reg.Meta = meta } }

// LockStopMargin sets how long before a possible expiry the holder's context ends. The default is a
// quarter of the TTL, and the maximum half.
func LockStopMargin(d time.Duration) LockOption { return func(r *lockRequest) { r.margin = d } }

// LockHealth takes the lock from a holder that hangs. check works like Registration.Health. If it
// fails until the stop margin begins, the lock is lost with an *UnwellError, and passes on even
// without a Release.
func LockHealth(check func(context.Context) error) LockOption {
	return func(r *lockRequest) { r.health = check }
}

// LockMaxHold takes the lock away after d, as [LockHealth] does, with ErrMaxHold.
func LockMaxHold(d time.Duration) LockOption { return func(r *lockRequest) { r.maxHold = d } }

// LockMinHold keeps the lock for at least d, so that a machine whose timer fires later does not run a
// short job again. Release and Lead wait that long. Use it with [Client.TryAcquire].
func LockMinHold(d time.Duration) LockOption { return func(r *lockRequest) { r.minHold = d } }

// LockPerRequest marks a lock for one request, order or file. It gets no metrics or incidents of its own.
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

// LockState returns the holders of a lock, and its first 100 waiters.
func (c *Client) LockState(ctx context.Context, name string, how ...ReadOption) (*wire.Lock, error) {
	return c.readLock(ctx, name, url.Values{}, how)
}

func (c *Client) readLock(ctx context.Context, name string, query url.Values, how []ReadOption) (*wire.Lock, error) {
	if err := checkLockName(name); err != nil {
		return nil, err
	}
	return readJSON[wire.Lock](ctx, c, wire.PathLocks+"/"+url.PathEscape(lockname.Key(name)), query, how)
}

// WatchLock yields the state of a lock, and then the newest state after each change. It retries through
// outages, during which a holder may have stopped. It ends with an error: ctx's, or a refusal.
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
