package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// closeGrace is how long Close waits for leases that are still being given back.
const closeGrace = 2 * time.Second

// Leave releases the lease, and returns its end record if there is one. A deferred Leave reports a
// panic as a failure, except in the handlers of servers and in callbacks.
//
// If ctx has ended or the cluster is unreachable, Leave returns an error, and the client releases
// the lease in the background. [Client.Close] waits up to 2 s for that, so call it before you exit.
func (l *Lease) Leave(ctx context.Context) (*wire.Certificate, error) {
	l.notePanic() // it counts even if a caller recovers it later
	l.cancel(ErrLeft)
	select {
	case <-l.Done():
	case <-ctx.Done():
	}
	l.markReleased()
	if ctx.Err() != nil {
		l.giveBackLater()
		return nil, context.Cause(ctx)
	}
	certificate, err := l.client.giveBack(ctx, l.unreleased())
	if ctx.Err() != nil || IsRetryable(err) {
		l.giveBackLater()
	}
	return certificate, err
}

// LeaveFailed is [Lease.Leave] for a holder that has failed, which counts as a death. Every reader
// of the namespace sees the reason.
func (l *Lease) LeaveFailed(ctx context.Context, reason string) (*wire.Certificate, error) {
	l.failure.Store(&reason)
	return l.Leave(ctx)
}

// unreleased is what the cluster may still keep for a holder that has left: an epoch, or a
// grant whose answer is missing.
type unreleased struct {
	id        string
	epoch     uint64
	ttl       time.Duration
	request   *grantRequest          // the registration without an answer; nil if there is none
	endpoints *transport.Rotation    // begins at the node that last answered the holder; nil for the client's
	failure   *string                // the reason, if the holder has failed
	denial    *transport.TokenDenial // see Lease.denial
	isLock    bool
	once      bool      // see transport.Call.Once
	since     time.Time // when it was queued for a release in the background
}

func (l *Lease) unreleased() unreleased {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := unreleased{id: l.hold.id, epoch: l.hold.epoch, ttl: max(l.hold.ttl, l.reg.expectedTTL()), endpoints: l.keeper.Endpoints, failure: l.failure.Load()}
	h.isLock, h.denial = l.lock.name != "", l.denial.Load()
	if r := l.request.Load(); r != nil && r.Unsettled.Load() > 0 {
		h.request = r
	}
	return h
}

// giveBack ends an epoch or a grant whose answer is missing, and returns its certificate.
func (c *Client) giveBack(ctx context.Context, h unreleased) (*wire.Certificate, error) {
	if h.request != nil {
		grant, err := c.findGrant(ctx, h)
		switch gone := lostBy(err, h.id, 0); {
		case gone != nil:
			return gone.Certificate, nil
		case err == nil:
			h.id, h.epoch = grant.ID, grant.Epoch
		case !errors.Is(err, wire.CodeIDTaken): // another process holds the id, so there is no grant to give back
			return nil, err
		}
	}
	if h.epoch == 0 {
		return nil, nil
	}
	k := releaseCall(h.id, h.epoch)
	k.AfterClose, k.Endpoints, k.Once = true, h.endpoints, h.once
	certificate, err := c.release(ctx, k, h.epoch, h.failure)
	// If the report is refused, a lock is released without it, so that its waiters need not wait for the
	// TTL. Any other lease is left to expire, which records its death.
	if h.isLock && h.failure != nil && err != nil && !IsRetryable(err) && !transport.IsTokenVoid(err) && lostBy(err, h.id, h.epoch) == nil && ctx.Err() == nil {
		c.log.Warn("the report of a failure was refused, so the lock is released without it", "id", h.id, "error", err)
		certificate, err = c.release(ctx, k, h.epoch, nil)
	}
	if gone := lostBy(err, h.id, h.epoch); gone != nil {
		return gone.Certificate, nil
	}
	return certificate, err
}

// findGrant returns the grant whose answer is missing. It repeats the registration with the
// same key, which the cluster answers with the same grant. If there was no grant, this
// makes one, so that a try that is still under way has no effect when it arrives. It does
// not take the id from another process. If another process holds the id, it waits until no
// try is running any more, and asks again.
func (c *Client) findGrant(ctx context.Context, h unreleased) (*wire.Grant, error) {
	// The request below can make the grant, which must be given back even if all earlier tries are refused.
	h.request.Unsettled.Add(1)

	ask := func() (*wire.Grant, error) {
		k := grantCall(h.id, GrantOptions{Key: h.request.key, Exclusive: true})
		k.AfterClose, k.Once, k.Priority = true, h.once, transport.ForRelease
		// A grant that this request makes must last until its release, also on a cluster that is
		// busy after an outage. If the release fails, it should end soon.
		grant, err := callJSON[wire.Grant](ctx, c, k, wire.Registration{TTLMS: min(h.ttl, wire.DefaultTTL).Milliseconds()})
		if errors.Is(err, wire.CodeInvalidRequest) { // min-ttl or max-ttl rules it out; the node's default is always valid
			return callJSON[wire.Grant](ctx, c, k, wire.Registration{})
		}
		return grant, err
	}
	grant, err := ask()
	if !errors.Is(err, wire.CodeIDTaken) {
		return grant, err
	}
	ended := make(chan struct{})
	wait := func() { // it ends, because each try has a time limit
		h.request.Running.Wait()
		close(ended)
	}
	if !c.spawn(wait) {
		wait()
	}
	select {
	case <-ended:
		return ask()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// giveBackLater gives the lease back in the background, unless that has begun already.
func (l *Lease) giveBackLater() {
	if l.givingBack.Swap(true) {
		return
	}
	l.client.spawn(func() {
		<-l.Done()
		l.client.keepGivingBack(l.unreleased())
	})
}

// currentPanic describes the panic whose deferred calls this goroutine is running. It returns "" if
// there is no panic, or if the panic will most likely not end the program.
func currentPanic() string { return callback.CurrentPanic(callsHandlers) }

// callsHandlers reports whether a function belongs to a server that survives the panics of its
// handlers: HTTP servers and the SDK recover them, and gRPC servers do so with an interceptor.
func callsHandlers(function string) bool {
	return strings.HasSuffix(function, ".ServeHTTP") ||
		strings.HasPrefix(function, "google.golang.org/grpc.(*Server).") ||
		strings.Contains(function, "/internal/sdk/callback.")
}

// panicSince is currentPanic for a lease, given the result of currentPanic at its registration. A
// lease that deferred code has registered, as for a cleanup, has not failed by that panic.
func panicSince(atStart string) string {
	if now := currentPanic(); now != atStart {
		return now
	}
	return ""
}

// notePanic makes the lease end as failed if its caller is panicking. It keeps an earlier reason. A
// lock is exempt: task queues take one for each task, and recover.
func (l *Lease) notePanic() {
	if reason := panicSince(l.panicAtStart); reason != "" && l.lock.name == "" {
		l.failure.CompareAndSwap(nil, &reason)
	}
}

const (
	// maxReleaseAge is how long a release is retried. The TTL is no bound: leases do not age while
	// the cluster is down, and one that expires afterwards counts as a death.
	maxReleaseAge = 24 * time.Hour
	// maxPendingEpochs and maxPendingGrants limit the two lists of a releaseQueue.
	maxPendingEpochs = 100_000
	maxPendingGrants = 10_000
	// releaseBatch is how many releases run at once while the cluster responds.
	releaseBatch = 64
)

// giveBackRetry spaces the attempts to release a lease while the cluster does not respond.
var giveBackRetry = transport.Retry{Base: 100 * time.Millisecond, Max: time.Second}

// releaseQueue has the releases that a client retries in the background.
type releaseQueue struct {
	mu sync.Mutex

	// In an outage, each call that gives up on a lock adds to grants, and hardly any of them has a
	// lease. So they have their own limit, and wait behind the epochs.
	epochs []unreleased // of leases that were granted
	grants []unreleased // of registrations that got no response

	running  bool          // a goroutine is in releasePending
	shortest time.Duration // the shortest TTL since that goroutine began

	// keyed has the newest *Lease for each keyedID, for as long as the client keeps it.
	keyed sync.Map
}

// keyedID names the one epoch for which a holding.Options.Key stands.
type keyedID struct{ id, key string }

// add queues a release unless its list is full. If first is true, the caller must work off the queue.
func (q *releaseQueue) add(p unreleased) (added, first bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	list, limit := &q.epochs, maxPendingEpochs
	if p.request != nil {
		list, limit = &q.grants, maxPendingGrants
	}
	if len(*list) >= limit {
		return false, false
	}
	*list = append(*list, p)

	if first = !q.running; first || p.ttl < q.shortest {
		q.running, q.shortest = true, p.ttl
	}
	return true, first
}

// take removes up to n releases, and returns them with the shortest TTL. If there are none, the
// caller's turn is over.
func (q *releaseQueue) take(n int) ([]unreleased, time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()

	var batch []unreleased
	for _, list := range []*[]unreleased{&q.epochs, &q.grants} {
		taken := (*list)[:min(n-len(batch), len(*list))]
		batch, *list = append(batch, taken...), (*list)[len(taken):]
		clear(taken)
	}
	q.running = len(batch) > 0
	return batch, q.shortest
}

// protect keeps pending releases away from the grant of a lease with a Key, until the result is
// called. An earlier registration with that key may have been abandoned, and has the same grant.
func (q *releaseQueue) protect(l *Lease) (end func()) {
	reg := l.currentRegistration()
	if reg.key() == "" {
		return func() {}
	}
	name := keyedID{reg.ID, reg.key()}
	q.keyed.Store(name, l)
	return func() { q.keyed.CompareAndDelete(name, l) }
}

// isProtected reports whether a newer registration has taken over the grant of a pending release.
func (q *releaseQueue) isProtected(p unreleased) bool {
	if p.request == nil {
		return false
	}
	l, ok := q.keyed.Load(keyedID{p.id, p.request.key})
	return ok && l.(*Lease).Err() == nil
}

// keepGivingBack releases a lease in the background. It must run on a goroutine for which Close
// waits, because the first caller stays to work off the queue.
func (c *Client) keepGivingBack(h unreleased) {
	if h.epoch == 0 && h.request == nil {
		return
	}
	h.ttl, h.since = max(cmp.Or(h.ttl, wire.DefaultTTL), wire.MinTTL), time.Now()
	if c.queueRelease(h) {
		c.releasePending(h.endpoints)
	}
}

// queueRelease reports whether the caller must work off the queue.
func (c *Client) queueRelease(p unreleased) bool {
	added, first := c.releases.add(p)
	if !added {
		c.warnUnreleased(p, "too many releases are pending")
	}
	return first
}

func (c *Client) warnUnreleased(p unreleased, why any) {
	c.transport.WarnRarely("a lease was not released, so it may expire and count as a death", "id", p.id, "error", why)
}

// releasePending returns when the queue is empty. While the cluster is away, it sends one request at
// a time. After its return a lease has three quarters of its TTL left, so the pauses and timeouts
// are fractions of the shortest TTL. Once the client is closed, each batch gets one more attempt,
// until closeGrace has passed or a whole batch has failed.
func (c *Client) releasePending(endpoints *transport.Rotation) {
	ctx, stop := c.contextPastClose(context.Background(), closeGrace)
	defer stop()

	turns := c.newTurns()
	defer turns.endOutage()

	var (
		batch []unreleased
		ttl   time.Duration
	)
	for failures := 0; ; {
		closed := c.base.Err() != nil
		size := releaseBatch
		probing := failures > 0 && !closed
		if probing {
			if !turns.take() {
				failures++
				backoff.Sleep(c.base, min(giveBackRetry.PauseBefore(failures), ttl/8))
				continue
			}
			size = 1
		}
		batch, ttl = c.releases.take(size)
		if len(batch) == 0 {
			return
		}
		for i := range batch {
			batch[i].endpoints, batch[i].once = endpoints, probing
		}

		failed, err := c.tryReleases(ctx, batch, max(ttl/3, time.Second))
		progress := len(failed) < len(batch)
		if progress || transport.CodeOf(err) != "" && !IsNoLeader(err) { // a refusal concerns only this client
			turns.endOutage()
		}
		if closed && !progress {
			stop() // the remaining batches fail without a request
		}
		for _, p := range failed {
			if closed || time.Since(p.since) >= maxReleaseAge {
				c.warnUnreleased(p, p.denial.Explain(c.transport, err))
			} else {
				c.queueRelease(p)
			}
		}

		if progress {
			failures = 0
			continue
		}
		failures++
		pause := min(giveBackRetry.PauseBefore(failures), ttl/8)
		backoff.Sleep(c.base, max(pause, min(transport.RetryAfter(err), ttl/4)))
	}
}

// tryReleases returns the releases that are worth another attempt, and the error of one of them.
func (c *Client) tryReleases(ctx context.Context, batch []unreleased, timeout time.Duration) (failed []unreleased, failure error) {
	if ctx.Err() != nil {
		return batch, ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var mu sync.Mutex
	inParallel(batch, func(p unreleased) {
		if c.releases.isProtected(p) {
			return
		}
		switch _, err := c.giveBack(ctx, p); {
		case err == nil:
		case ctx.Err() != nil || IsRetryable(err) || c.transport.AwaitsToken(err):
			mu.Lock()
			defer mu.Unlock()
			failed, failure = append(failed, p), err
		default:
			c.warnUnreleased(p, err)
		}
	})
	return failed, failure
}

// turnInterval is the time between two turns in an outage. It is below any client's own pause, so a
// client that fails for its own reasons cannot take all turns.
const turnInterval = 100 * time.Millisecond

// outages has an *outage for each list of endpoints that does not respond, while a release waits for them.
var outages sync.Map

type outage struct {
	mu       sync.Mutex
	lastTurn time.Time
}

// turns lets the clients of a process take turns at retrying their releases, so that the requests do
// not grow with the number of clients.
type turns struct {
	key       any // in outages
	endpoints int

	outage *outage // the last one that this client has seen
	free   int     // attempts that need no turn
}

func (c *Client) newTurns() *turns {
	t := &turns{key: fmt.Sprint(c.transport.Credentials.Endpoints), endpoints: len(c.transport.Credentials.Endpoints)}
	if c.config.Transport != nil { // equal endpoints may be different clusters
		t.key = c
	}
	return t
}

// take reports whether the client may try again. In each outage it may first try all endpoints: the
// cluster may be back, and another client has only asked a node that is still down.
func (t *turns) take() bool {
	current, _ := outages.LoadOrStore(t.key, new(outage))
	if current != t.outage {
		t.outage, t.free = current.(*outage), t.endpoints
	}
	if t.free > 0 {
		t.free--
		return true
	}

	t.outage.mu.Lock()
	defer t.outage.mu.Unlock()
	if time.Since(t.outage.lastTurn) < turnInterval {
		return false
	}
	t.outage.lastTurn = time.Now()
	return true
}

// endOutage lets all clients try again.
func (t *turns) endOutage() { outages.Delete(t.key) }
