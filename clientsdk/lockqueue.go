package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// contenderHost tells people, in a contender's id, which machine it runs on.
var contenderHost = sync.OnceValue(func() string {
	host, _ := os.Hostname()
	return host
})

// acquire waits until a lease holds the lock or ctx ends. The lock's context derives from parent.
func (c *Client) acquire(ctx, parent context.Context, r lockRequest) (*Lock, error) {
	var holder atomic.Pointer[Lock]
	if r.health != nil {
		r.reg.Health = func(ctx context.Context) error { return holder.Load().checkHealth(ctx) }
	}
	ctx, stop := c.untilSelfBlocked(ctx, &r)
	defer stop()
	r.deadline, _ = ctx.Deadline()
	err := cmp.Or(checkLockName(r.name), r.checkMargin(r.reg.TTL), r.checkHolds(), context.Cause(ctx))
	for err == nil {
		r.reg.ID = lockname.NewID(r.key, contenderHost(), r.perRequest)
		w := lockWaiter{lease: c.startContender(ctx, r)}
		if err = w.wait(ctx); err == nil {
			holder.Store(newLock(parent, w.lease))
			return holder.Load(), nil
		}
		w.leaveQueue(ctx)
		if gone, ok := errors.AsType[*LostError](err); ok && gone.mayReclaim() && ctx.Err() == nil {
			c.log.Warn("the lease ended while it waited for a lock, so the client joins the queue again", "lock", r.name, "error", err)
			err = nil
		}
	}
	if c.lostLock(r.name) != nil && !errors.Is(err, ErrLockNotReleased) {
		err = fmt.Errorf("%w (%w)", err, ErrLockNotReleased)
	}
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Reason == wire.ReasonLocked {
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return nil, fmt.Errorf("acquire lock %.100s: %w", r.name, err)
}

// startContender starts the lease of a waiter. It outlives ctx, because the waiter leaves by itself.
func (c *Client) startContender(ctx context.Context, r lockRequest) *Lease {
	l := c.newLease(ctx, *r.reg, r)
	l.endIsReturned.Store(true)
	l.start(context.Background())
	return l
}

// lostLock returns the lock of that name that the client has lost and still renews, or nil.
func (c *Client) lostLock(name string) *Lock {
	if c == nil {
		return nil
	}
	stored, _ := c.lostLocks.Load(name)
	if lock, ok := stored.(*Lock); ok && lock.lease.ctx.Err() == nil {
		return lock
	}
	return nil
}

// untilSelfBlocked returns a context that ends if the caller would wait behind a lost lock of its
// own client. Another goroutine may be about to release that lock, so it gets its stop margin.
func (c *Client) untilSelfBlocked(ctx context.Context, r *lockRequest) (context.Context, context.CancelFunc) {
	lost := c.lostLock(r.name)
	if lost == nil || r.try {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	left := lost.margin - c.clock.Since(lost.loss.Load().at)
	if left <= 0 {
		cancel(ErrLockNotReleased)
	}
	timer := time.AfterFunc(left, func() {
		if lost.lease.ctx.Err() == nil {
			cancel(ErrLockNotReleased)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// lockWaiter is one lease in the queue of a lock.
type lockWaiter struct {
	lease   *Lease
	failure error // of the last request for the turn; nil if that succeeded
}

// wait returns nil as soon as the lease holds the lock and has more than its stop margin left.
func (w *lockWaiter) wait(caller context.Context) (err error) {
	l := w.lease
	ctx, cancel := context.WithCancelCause(caller)
	defer cancel(nil)
	defer context.AfterFunc(l.ctx, func() { cancel(context.Cause(l.ctx)) })()
	select {
	case <-l.ready:
		if err = l.lock.checkMargin(l.TTL()); err == nil {
			err = w.awaitTurn(ctx)
		}
	case <-ctx.Done():
	}
	if err = cmp.Or(err, context.Cause(ctx)); err == nil {
		// A waiter whose renewals fail would otherwise get a lock that it has to give up at once.
		err = l.awaitValid(ctx, l.lock.stopMargin(l.TTL())+l.TTL()/12)
	}
	if last := cmp.Or(w.failure, l.currentStatus().Err, w.backlog()); err != nil && caller.Err() != nil && last != nil {
		err = fmt.Errorf("%w (%w)", context.Cause(caller), last)
	}
	return err
}

// backlog returns ErrBacklog if the registration has not left the client's queue.
func (w *lockWaiter) backlog() error {
	if r := w.lease.request.Load(); r != nil && r.Place.Load().IsHeldBack() {
		return transport.ErrBacklog
	}
	return nil
}

// awaitTurn returns nil when the cluster has confirmed that the lease holds the lock.
func (w *lockWaiter) awaitTurn(ctx context.Context) error {
	c, h := w.lease.client, w.lease.currentHold()
	if h.lockState == wire.LockHeld {
		return nil
	}
	if name := w.lease.lock.name; name == c.config.enclosingLock {
		c.log.Warn("this program waits for the lock under which rollcall lock runs it; locks are not reentrant, so take it only once", "lock", name)
	}

	front, leave := c.lockLines.join(w.lease.lock.key, h.epoch, w.lease.lock.limit)
	defer leave()
	select {
	case <-front:
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	return w.pollTurn(ctx, h)
}

// pollTurn asks for the turn until it has come: with long polls as soon as the client has one to spare,
// and with short requests until then.
func (w *lockWaiter) pollTurn(ctx context.Context, h heldLease) error {
	c, wait := w.lease.client, min(h.ttl/2, maxTurnWait)
	k := transport.Call{
		Method: http.MethodGet, Path: call.LeasePath(h.id) + "/lock", Repeat: true, Limit: min(c.config.RequestTimeout, turnOverhead),
		Query: url.Values{
			"epoch":                 {strconv.FormatUint(h.epoch, 10)},
			transport.ParamMaxStale: {strconv.FormatInt(maxTurnStaleness.Milliseconds(), 10)},
		},
		Endpoints: w.lease.keeper.Endpoints,
	}

	for state, failures := h.lockState, 0; state != wire.LockHeld; {
		if !k.MayWait() {
			if polling, release := c.turnPolls.acquire(ctx, wait); release != nil {
				defer release() //nolint:gocritic // it happens once
				ctx, k.Limit = polling, k.Limit+wait
				k.Query.Set(transport.ParamWait, strconv.FormatInt(wait.Milliseconds(), 10))
			}
		}

		turn, err := callJSON[wire.Turn](ctx, c, k, nil)
		switch gone := lostBy(err, h.id, h.epoch); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			state, failures, w.failure = turn.LockState, 0, nil
		case gone != nil:
			return gone
		case transport.IsDefinite(err) && !c.transport.AwaitsToken(err):
			return err
		default:
			w.failure, failures = err, failures+1
			backoff.Sleep(ctx, min(c.transport.Retry.PauseBefore(failures), wait))
		}
	}
	return nil
}

const (
	// maxTurnWait bounds a long poll for the turn, and with it the time for which a node that is
	// cut off can hide a handover. It is also below the read timeout of common proxies.
	maxTurnWait = 5 * time.Second
	// maxTurnStaleness makes a node refuse the poll when it has lost contact with the leader.
	maxTurnStaleness = time.Second
	// turnOverhead is how much longer than its wait the poll may take. A node confirms its replica
	// within 2 s or refuses the request.
	turnOverhead = 2500 * time.Millisecond
)

// leaveQueueTimeout is how long a caller that stops waiting is delayed in order to free its place.
const leaveQueueTimeout = 250 * time.Millisecond

// leaveQueue ends the lease. If that takes long, the client finishes it in the background.
func (w *lockWaiter) leaveQueue(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveQueueTimeout)
	defer cancel()
	_, _ = w.lease.Leave(ctx)
}

// lockLines has the waiters of one client, for each lock in the order of their epochs.
//
// Every waiter has a lease, and so its place in the cluster's queue. But a lock passes on in the order of
// the epochs, so a waiter need not poll for its turn while enough of the client's own are ahead of it.
// That saves a connection for each.
type lockLines struct {
	mu    sync.Mutex
	byKey map[string][]*linedWaiter
}

type linedWaiter struct {
	epoch uint64
	front chan struct{} // closed when the waiter is to poll
}

// join adds a waiter until leave is called. front is closed when at most limit others are ahead of it.
// That is one more than can get the lock at once, so the next poll is at the node before a quick holder
// releases the lock.
func (q *lockLines) join(key string, epoch uint64, limit int) (front <-chan struct{}, leave func()) {
	w := &linedWaiter{epoch: epoch, front: make(chan struct{})}
	pollers := max(limit, 1) + 1

	q.change(key, pollers, func(line []*linedWaiter) []*linedWaiter {
		i, _ := slices.BinarySearchFunc(line, epoch, func(o *linedWaiter, epoch uint64) int { return cmp.Compare(o.epoch, epoch) })
		return slices.Insert(line, i, w)
	})
	return w.front, func() {
		q.change(key, pollers, func(line []*linedWaiter) []*linedWaiter {
			i := slices.Index(line, w)
			return slices.Delete(line, i, i+1)
		})
	}
}

// change edits the line of a lock, and then lets its first waiters poll.
func (q *lockLines) change(key string, pollers int, edit func([]*linedWaiter) []*linedWaiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	line := edit(q.byKey[key])
	if len(line) == 0 {
		delete(q.byKey, key)
		return
	}
	if q.byKey == nil {
		q.byKey = map[string][]*linedWaiter{}
	}
	q.byKey[key] = line

	for _, w := range line[:min(pollers, len(line))] {
		if !notify.Closed(w.front) {
			close(w.front)
		}
	}
}

const (
	maxTurnPolls = 256
	// A waiter without a long poll asks for its turn after askTurnEvery. The pause is longer if all of
	// them together would send more than one request per askTurnGap.
	askTurnEvery = time.Second
	askTurnGap   = time.Millisecond
)

// turnPolls limits the long polls of a client's waiters, because each takes a connection. Only a few
// connect at a time, so that their TLS handshakes leave CPU for renewals. A nil turnPolls limits nothing.
type turnPolls struct {
	open       transport.Semaphore
	connecting transport.Semaphore
	queued     atomic.Int64 // waiters that are in acquire
}

func newTurnPolls() *turnPolls {
	return &turnPolls{open: make(transport.Semaphore, maxTurnPolls), connecting: make(transport.Semaphore, transport.FirstWindow)}
}

// acquire returns the context for a waiter's long polls, and a function to call after the last one. It
// returns a nil function if ctx has ended, or if the waiter should now ask for its turn with a short
// request. That is the case after maxPause at the latest.
func (p *turnPolls) acquire(ctx context.Context, maxPause time.Duration) (_ context.Context, release func()) {
	if p == nil {
		return ctx, func() {}
	}

	pause := max(askTurnEvery, time.Duration(p.queued.Add(1))*askTurnGap)
	defer p.queued.Add(-1)
	paused, cancel := context.WithTimeout(ctx, backoff.Jitter(min(pause, maxPause), 10))
	defer cancel()

	if !p.open.Acquire(paused) {
		return ctx, nil
	}
	if !p.connecting.Acquire(paused) {
		p.open.Release()
		return ctx, nil
	}

	connected := sync.OnceFunc(p.connecting.Release)
	return transport.WithOnConn(ctx, connected), func() {
		connected()
		p.open.Release()
	}
}
