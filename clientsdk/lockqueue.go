package clientsdk

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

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

// lockRequest says for which lock a lease contends. The zero value is for none.
type lockRequest struct {
	name   string
	try    bool
	limit  int
	margin time.Duration
	reg    Registration
}

func newLockRequest(name string, try bool, options []LockOption) lockRequest {
	r := lockRequest{name: name, try: try, reg: Registration{SingleEpoch: true}}
	for _, option := range options {
		option(&r)
	}
	return r
}

var lockName = regexp.MustCompile(fmt.Sprintf(`^[A-Za-z0-9._~:@+|='#-]{1,%d}$`, wire.MaxLockName))

func checkLockName(name string) error {
	if !lockName.MatchString(name) || name == "." || name == ".." {
		return invalidField("lock", fmt.Sprintf("lock name %.100q: want [A-Za-z0-9._~:@+|='#-]{1,%d}, but not . or ..", name, wire.MaxLockName))
	}
	return nil
}

// checkLockNamespace fails if rollcall lock would use a different namespace in the same
// environment. The program and the command would each hold a lock, and both would run.
func (c *Client) checkLockNamespace() error {
	if c == nil || c.config.ignoredNamespace == "" {
		return nil
	}
	return invalidField("ns", fmt.Sprintf("ROLLCALL_NS is %q, which ConfigFromEnv does not apply: set Config.Namespace", c.config.ignoredNamespace))
}

// checkMargin refuses a stop margin that does not fit a TTL; 0 is a TTL that is not known yet.
func (r *lockRequest) checkMargin(ttl time.Duration) error {
	if r.margin < 0 || ttl > 0 && r.margin > ttl/2 {
		return invalidField("margin", fmt.Sprintf("the stop margin is %v: want 0 to %v, which is half of the TTL", r.margin, cmp.Or(ttl, wire.DefaultTTL)/2))
	}
	return nil
}

// stopMargin returns the margin for a lease of that TTL.
func (r *lockRequest) stopMargin(ttl time.Duration) time.Duration { return cmp.Or(r.margin, ttl/4) }

// beforeStop shortens a pause or a timeout of a contender whose renewal is due, so that it keeps
// trying until its stop margin begins.
func (k *keeper) beforeStop(d time.Duration) time.Duration {
	lock := &k.lease.lock
	if left := k.lease.Remaining() - lock.stopMargin(k.pace.ttl); lock.name != "" && left > 0 {
		return min(d, max(left/3, k.pace.ttl/100))
	}
	return d
}

// hostLabel is the part of a contender's id that tells people which machine it runs on. It keeps
// the end of a long name, which is where the names of pods differ.
var hostLabel = sync.OnceValue(func() string {
	const maxLabel = 26
	host, _ := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	host = regexp.MustCompile(`[^A-Za-z0-9_-]`).ReplaceAllString(host, "")
	return cmp.Or(strings.TrimLeft(host[max(0, len(host)-maxLabel):], "-"), "host")
})

// acquire waits until a lease holds the lock or ctx ends. The lock's context derives from parent.
func (c *Client) acquire(ctx, parent context.Context, r lockRequest) (*Lock, error) {
	err := cmp.Or(c.checkLockNamespace(), checkLockName(r.name), r.checkMargin(r.reg.TTL), context.Cause(ctx))
	for err == nil {
		r.reg.ID = r.name + ":" + hostLabel() + "-" + strings.ToLower(rand.Text()[:10])
		w := lockWaiter{lease: c.start(context.WithoutCancel(ctx), r.reg, r)}
		if err = w.wait(ctx); err == nil {
			return newLock(parent, w.lease), nil
		}
		w.leaveQueue(ctx)
		if gone, ok := errors.AsType[*LostError](err); ok && gone.mayReclaim() && ctx.Err() == nil {
			c.log.Warn("the lease ended while it waited for a lock, so the client joins the queue again", "lock", r.name, "error", err)
			err = nil
		}
	}
	switch p, _ := errors.AsType[*wire.Problem](err); {
	case p == nil:
	case p.Reason == wire.ReasonLocked:
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	case p.Field == "lock" && strings.Contains(p.Detail, "is not a field"):
		err = fmt.Errorf("the node runs a release without locks, so upgrade the cluster (%w)", err)
	}
	return nil, fmt.Errorf("acquire lock %.100s: %w", r.name, err)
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
	if err == nil {
		err = w.awaitTimeLeft(ctx, l.lock.stopMargin(l.TTL())+l.TTL()/12)
	}
	if last := cmp.Or(w.failure, l.Status().Err); err != nil && caller.Err() != nil && last != nil {
		err = fmt.Errorf("%w (%w)", context.Cause(caller), last)
	}
	return err
}

// awaitTurn returns nil when the cluster has confirmed that the lease holds the lock.
func (w *lockWaiter) awaitTurn(ctx context.Context) error {
	c, h := w.lease.client, w.lease.currentHold()
	wait := min(h.ttl/2, maxTurnWait)
	k := call{
		method: http.MethodGet, path: leasePath(h.id) + "/lock", repeat: true, limit: wait + min(c.config.RequestTimeout, turnOverhead),
		query: url.Values{
			"epoch": {strconv.FormatUint(h.epoch, 10)}, paramWait: {strconv.FormatInt(wait.Milliseconds(), 10)},
			paramMaxStale: {strconv.FormatInt(maxTurnStaleness.Milliseconds(), 10)},
		},
		endpoints: w.lease.endpoints,
	}
	for state, failures := h.lockState, 0; state != wire.LockHeld; {
		turn, err := callJSON[wire.Turn](ctx, c, k, nil)
		switch gone := lostBy(err, h.id, h.epoch); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			state, failures, w.failure = turn.LockState, 0, nil
		case gone != nil:
			return gone
		case isDefinite(err) && !c.awaitsToken(err):
			return err
		default:
			w.failure, failures = err, failures+1
			backoff.Sleep(ctx, min(c.config.Retry.pauseBefore(failures), wait))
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

// awaitTimeLeft returns nil when the lease is certainly held for longer than d. A waiter whose
// renewals fail would otherwise get a lock that it has to give up at once.
func (w *lockWaiter) awaitTimeLeft(ctx context.Context, d time.Duration) error {
	for ctx.Err() == nil {
		h, changed := w.lease.heldUntilChange()
		if h.remaining(w.lease.client.clock) > d {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// leaveQueueTimeout is how long a caller that stops waiting is delayed in order to free its place.
const leaveQueueTimeout = 250 * time.Millisecond

// leaveQueue ends the lease. If that takes long, the client finishes it in the background.
func (w *lockWaiter) leaveQueue(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveQueueTimeout)
	defer cancel()
	_, _ = w.lease.Leave(ctx)
}
