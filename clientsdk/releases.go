package clientsdk

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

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

// keyedID names the one epoch for which a Registration.Key stands.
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
	if reg.Key == "" {
		return func() {}
	}
	name := keyedID{reg.ID, reg.Key}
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
		if progress || CodeOf(err) != "" && !IsNoLeader(err) { // a refusal concerns only this client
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
		backoff.Sleep(c.base, max(pause, min(RetryAfter(err), ttl/4)))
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
