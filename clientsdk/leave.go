package clientsdk

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// closeGrace is how long Close waits for leases that are still being given back.
const closeGrace = 2 * time.Second

// Leave stops renewing the lease and gives it back, so that it ends at once and not after
// T. It returns the certificate, or nil if no lease was held or the cluster no longer keeps
// its certificate.
//
// If the answer to a registration is missing, Leave gives back that grant too. To find the
// grant, it may register the id once more, if nobody holds it, for a moment and without a
// service.
//
// If Leave is deferred and runs because of a panic, the lease ends as with [Lease.LeaveFailed],
// and the reason says where the panic began. The panic continues. It counts even if a caller
// recovers it later, except in the handlers of HTTP and gRPC servers and in the SDK's callbacks.
//
// After an error, the client keeps trying in the background, for up to 24 h or until
// [Client.Close]. Leave can also be called again, even after Close.
func (l *Lease) Leave(ctx context.Context) (*wire.Certificate, error) {
	l.notePanic()
	l.cancel(ErrLeft)
	select {
	case <-l.done:
	case <-ctx.Done():
	}
	l.mu.Lock()
	l.hold.ended = true
	l.changed.Broadcast()
	l.mu.Unlock()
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

// LeaveFailed is [Lease.Leave] for a holder that has failed. The end record then counts as a
// death, and has the reason. Any text is accepted: see [wire.FitReason]. A cluster that cannot
// record failures yet ends the lease as Leave does.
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
	h := unreleased{id: l.hold.id, epoch: l.hold.epoch, ttl: max(l.hold.ttl, l.reg.expectedTTL()), endpoints: l.endpoints, failure: l.failure.Load()}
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
		case !IsTaken(err): // another process holds the id, so there is no grant to give back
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
		if IsInvalid(err) { // min-ttl or max-ttl rules it out; the node's default is always valid
			return callJSON[wire.Grant](ctx, c, k, wire.Registration{})
		}
		return grant, err
	}
	grant, err := ask()
	if !IsTaken(err) {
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
		<-l.done
		l.client.keepGivingBack(l.unreleased())
	})
}
