package clientsdk

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// keeper keeps one lease alive. It has a goroutine while it registers the lease, checks its health or
// handles an event. Otherwise it is parked in the client's renewer, which sends its heartbeats. So its
// fields have one owner at a time, and need no lock. Others set an event and call renewer.wake.
type keeper struct {
	*transport.Retrier // with its own rotation, because a failure here need not concern other leases

	client *Client
	lease  *Lease
	pace   pace

	health       func(context.Context) error // Registration.Health
	healthResult chan error                  // of a call that has not returned in time; nil if there is none

	watchedEpoch  uint64 // the epoch whose end the session reports
	leavesOnClose bool   // Registration.LeaveOnClose is set; never changes, so the session may read it
	cleanUp       func() // called when the keeper has ended

	// stopWaiting detaches the lease from the context of Start. It returns false if that has ended
	// first. It is nil after the first grant.
	stopWaiting func() bool

	// Any goroutine may use these.
	lost  atomic.Pointer[LostError]    // an event: the cluster has ended an epoch
	late  atomic.Pointer[leaseRenewal] // an event: this heartbeat was acknowledged after its last try
	trips roundTrips

	parking    parking
	next       heartbeatTime // set while an epoch is held
	checked    bool          // the next heartbeat needs no further health check
	checkedAt  time.Time     // when checkHealth last passed
	sendSingly bool          // the next heartbeat must not be part of a batch

	request  *grantRequest   // the registration that has no answer yet; nil if there is none
	grantCtx context.Context // context for registrations: after keepLease has ended, they may still be answered

	continues     uint64 // the epoch that the next registration names
	seq           uint64 // the last seq that was sent in this epoch
	level         Level  // of the lease's quality after the last try
	losses        int    // how often in a row the id was lost to another process
	onlyIfFree    bool   // another process took the id, so register it only when it is free
	drain         bool   // the previous grant was drained, so drain the new one too
	wasGranted    bool   // the lease was granted at least once
	delayReported bool   // reportDelay has reported why the first grant takes so long

	unhealthyReported bool // awaitHealthy has logged that the first grant waits for Health
}

func newKeeper(l *Lease) *keeper {
	k := &keeper{
		Retrier:   l.client.transport.NewRetrier(l.client.transport.NewRotation()),
		client:    l.client,
		lease:     l,
		health:    l.reg.Health,
		pace:      pace{ttl: l.reg.expectedTTL()},
		continues: private.Of(l.reg).Continues,
		parking:   parking{index: -1},
	}
	k.OnTry, k.leavesOnClose = k.recordRoundTrip, l.reg.LeaveOnClose != 0
	return k
}

// start begins to keep the lease on another goroutine. It returns false if the client is closed.
func (k *keeper) start() bool {
	c, ctx := k.client, k.lease.ctx
	if !c.retain() {
		return false
	}

	grantCtx, endGrants := c.contextPastClose(ctx, closeGrace)
	unprotect := c.releases.protect(k.lease)
	k.grantCtx, k.cleanUp = grantCtx, func() {
		unprotect()
		endGrants()
		c.wg.Done()
	}
	context.AfterFunc(ctx, func() { c.renewer.wake(k) })

	go func() {
		k.setState(Connecting, nil)
		k.keepLease()
	}()
	return true
}

// hasEvent reports whether keepLease has something to do.
func (k *keeper) hasEvent() bool {
	return k.lease.ctx.Err() != nil || k.lost.Load() != nil || k.late.Load() != nil
}

// keepLease registers the lease and handles events, until it can park the keeper or the lease has ended.
func (k *keeper) keepLease() {
	ctx := k.lease.ctx
	var err error
	for err == nil {
		switch gone := k.lost.Swap(nil); {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case k.lease.Epoch() == 0 || k.request != nil:
			if err = k.acquireLease(ctx); err == nil {
				k.drainAgain(ctx)
				k.next, k.checked = k.nextHeartbeat(), false
			}
		case gone != nil && gone.Epoch == k.lease.Epoch():
			err = gone
		case k.late.Swap(nil) != nil && k.hasRecovered():
			k.setConnected()
			k.next = k.nextHeartbeat()
		default:
			k.client.renewer.park(k)
			return
		}

		// The context of a lock or of an inbox may have ended with the loss of another lease.
		if gone, ok := errors.AsType[*LostError](err); ok && !errors.Is(context.Cause(ctx), gone) {
			err = k.recordLoss(ctx, gone)
		}
	}

	gaveUp := ctx.Err() != nil && !k.wasGranted && !errors.Is(err, ErrLeft)
	if last := k.lease.currentStatus().Err; gaveUp && last != nil {
		err = fmt.Errorf("%w, before the lease was registered (%w)", err, last)
	}
	abandoned := k.lease.abandoned.Load()
	if abandoned {
		k.lease.markReleased()
	}
	k.finish(err)
	k.giveBackUnknown(err, abandoned)
	k.cleanUp()
}

// hasRecovered reports whether a heartbeat that was acknowledged late makes the lease connected again.
func (k *keeper) hasRecovered() bool {
	return k.lease.Valid() && k.lease.currentStatus().State != Connected && !k.checked
}

// checkHealth parks the keeper again when the application is healthy, for the heartbeat that is due.
func (k *keeper) checkHealth() {
	routine := k.isRoutine()
	if k.awaitHealthy(k.lease.ctx) == nil {
		k.checked, k.next = true, heartbeatTime{from: k.client.clock.Now(), routine: routine}
		k.checkedAt = time.Now()
	}
	k.keepLease()
}

// giveBackUnknown releases a grant of which the program does not know: one whose response is
// missing, or that of an abandoned lease. It does nothing after Leave, which does that itself.
func (k *keeper) giveBackUnknown(err error, abandoned bool) {
	h := k.lease.unreleased()
	switch {
	case abandoned:
		k.client.keepGivingBack(h)
	case h.request != nil && !errors.Is(err, ErrLeft):
		h.epoch = 0 // a known epoch is left to expire
		k.client.keepGivingBack(h)
	}

	if k.request != nil && k.request.Unsettled.Load() > 0 {
		k.request.Running.Wait()
	}
}

// recordLoss reports that the cluster has ended the lease. If the lease is to be registered
// again, it waits until that may begin, and returns nil.
func (k *keeper) recordLoss(ctx context.Context, gone *LostError) error {
	reg := k.lease.currentRegistration()
	gone.lapsed = gone.cause == wire.CauseLeft && k.client.config.Ticket != nil
	gone.Final = reg.endsForGood(gone)
	k.lease.markEnded(gone)
	k.watchEpochEnd(0)
	queueCallback(k.lease, "OnLost", reg.OnLost, gone)
	if gone.Final {
		return gone
	}

	if reg.OnLost == nil && reg.OnState == nil {
		k.client.transport.WarnRarely("a lease was lost, so the client registers it again", "id", gone.ID, "error", gone)
	}
	k.setState(Reconnecting, gone)
	if gone.mayReclaim() {
		return nil
	}
	return k.standByForID(ctx)
}

// endsForGood reports whether the lease is not registered again after this loss.
func (r *Registration) endsForGood(gone *LostError) bool {
	if r.SingleEpoch || r.key() != "" {
		return true
	}
	if gone.Certificate != nil && gone.Certificate.WithParent {
		return true
	}
	return !gone.mayReclaim() && !r.Reclaim
}

// standByForID waits before the client registers an id again that another process has
// taken. Each such loss makes the wait longer. It starts from T again if this process has
// held the id for more than 32 T.
func (k *keeper) standByForID(ctx context.Context) error {
	if h := k.lease.currentHold(); h.epoch != 0 && k.client.clock.Since(h.granted) > 32*k.pace.ttl {
		k.losses = 0
	}
	k.losses++
	k.onlyIfFree = true
	var waiting *transport.Operation
	if k.request != nil {
		waiting = &k.request.Operation
	}
	return k.Wait(ctx, waiting, k.pace.standByPause(k.losses))
}

// unhealthyRetry is how often an application that is not healthy is checked. The checks are
// frequent at first, because the application may just be starting. They become as rare as
// after a failed heartbeat.
var unhealthyRetry = transport.Retry{Base: 100 * time.Millisecond, Max: maxFailurePause}

// reportUnhealthyAfter is the number of failures of Health in a row after which
// awaitHealthy logs that the first registration waits. By then an application has had 2 s
// to start.
const reportUnhealthyAfter = 6

// awaitHealthy returns nil when the application is healthy, or the cause of ctx's end.
func (k *keeper) awaitHealthy(ctx context.Context) error {
	for n := 1; ; n++ {
		began := time.Now()
		err := k.callHealth(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			switch {
			case k.lease.currentStatus().State != Disconnected: // no check has failed
			case k.wasGranted:
				k.setState(Reconnecting, nil)
			default:
				k.setState(Connecting, nil)
			}
			return nil
		}
		k.setState(Disconnected, &UnwellError{Err: err})
		if n == reportUnhealthyAfter && !k.wasGranted && !k.unhealthyReported {
			k.unhealthyReported = true
			k.client.log.Warn("the lease is not registered yet, because the health check fails", "id", k.lease.ID(), "error", err)
		}
		rest := min(k.pace.pauseAfterFailure(k.lease.Valid(), time.Since(began)), unhealthyRetry.PauseBefore(n))
		if err := k.Wait(ctx, nil, k.beforeStop(rest)); err != nil {
			return err
		}
	}
}

// setState sets the state and its reason. If the state has changed, it calls OnState.
func (k *keeper) setState(state State, why error) {
	l := k.lease
	l.mu.Lock()
	changed := l.status.State != state || l.status.Since.IsZero()
	if changed {
		l.status.State, l.status.Since = state, time.Now().Round(0)
	}
	l.status.Err = why
	now := l.status
	now.Epoch = l.hold.liveEpoch()
	onState := l.reg.OnState
	l.mu.Unlock()
	if changed {
		queueCallback(l, "OnState", onState, now)
	}
}

// setConnected sets the state to Connected. The first time, it also makes Register return.
func (k *keeper) setConnected() {
	k.setState(Connected, nil)
	if !k.wasGranted {
		k.wasGranted = true
		close(k.lease.ready)
	}
}

// finish ends the lease with err, and closes everything that its user may wait for.
func (k *keeper) finish(err error) {
	if k.stopWaiting != nil {
		k.stopWaiting()
	}
	k.watchEpochEnd(0)
	k.warnOfEnd(err)

	l := k.lease
	k.setState(Disconnected, err)
	if l.callbacks != nil {
		close(l.callbacks)
	}
	l.cancel(err)
	l.end(err)
}

// warnOfEnd logs the end of the lease, unless the program has asked for it or is told of it.
func (k *keeper) warnOfEnd(err error) {
	l, reg := k.lease, k.lease.currentRegistration()
	if l.endIsReturned.Load() || reg.OnState != nil {
		return
	}

	_, lost := errors.AsType[*LostError](err)
	switch {
	case lost && reg.OnLost != nil && !l.abandoned.Load():
	case !lost && (errors.Is(err, ErrLeft) || errors.Is(err, ErrClosed)):
	case k.wasGranted:
		k.client.transport.WarnRarely("a lease was lost for good", "id", l.ID(), "error", err)
	default:
		k.client.transport.WarnRarely("the client has given up on registering a lease", "id", l.ID(), "service", reg.Service, "error", err)
	}
}

// recordRoundTrip adds one try to the statistics of the lease.
func (k *keeper) recordRoundTrip(rtt time.Duration, err error) {
	k.lease.meter.AddTry(rtt, transport.IsFailure(err))
	if q := k.lease.meter.quality(); q.Level != k.level {
		k.level = q.Level
		queueCallback(k.lease, "OnQuality", k.lease.currentRegistration().OnQuality, q)
	}
}

// grantRequest is the request for one new epoch. All its tries carry the same key. So if an
// answer was lost, the next try is answered with the same grant, and not with a second one.
type grantRequest struct {
	transport.Operation

	key string
}

// acquireLease registers the lease and returns nil when it is granted. Otherwise it returns
// a *LostError if another process holds the id, the refusal of a first grant, or the cause
// of ctx's end.
func (k *keeper) acquireLease(ctx context.Context) error {
	k.newRequest()
	var asked time.Duration // the pause that a node has asked for
	for n := 0; ; n++ {
		if err := k.Wait(ctx, &k.request.Operation, max(k.pace.registerPause(n), asked)); err != nil {
			return err
		}
		if k.request.Answered {
			break
		}
		if err := k.awaitHealthy(ctx); err != nil {
			return err
		}
		endpoint := k.client.nextEndpoint(k.Endpoints)
		token := k.client.transport.Credentials.Last()
		err := k.tryAcquire(ctx, k.request)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			if s := k.lease.currentStatus(); s.Err == nil { // ctx ended before the first try could fail
				k.setState(s.State, &transport.NoAnswerError{Endpoint: endpoint.Host, Err: context.Cause(ctx)})
			}
			return context.Cause(ctx)
		}
		if errors.Is(err, transport.ErrBacklog) {
			asked = time.Until(k.lease.lock.deadline) + time.Minute // the caller ends the lease at its deadline
			continue
		}
		if asked = transport.RetryAfter(err); k.client.transport.Credentials.WasReplaced(token, err) {
			continue
		}
		again, err := k.handleRefusal(ctx, err)
		if err != nil {
			return err
		}
		if n == reportAfter && !k.wasGranted {
			k.reportDelay()
		}
		if again {
			k.newRequest()
			n = -1
		}
	}
	k.request = nil
	return nil
}

// reportAfter is the number of the try, counted from 0, after which reportDelay is called.
// In a cluster of three nodes, each was asked once by then.
const reportAfter = 2

// reportDelay reports once why the first grant takes so long. Without it, a program with a
// wrong address would wait without any sign of the mistake.
func (k *keeper) reportDelay() {
	if k.delayReported {
		return
	}
	k.delayReported = true
	l := k.lease
	s := l.currentStatus()
	k.client.log.Warn("the lease is not registered yet; retrying", "id", l.ID(), "error", s.Err)
	queueCallback(l, "OnState", l.currentRegistration().OnState, s)
}

// newRequest begins a request for a new epoch with a new key. If a try of the previous
// request may still take effect, it keeps that request and its key: if that grant was made,
// the key returns it. With another key, that grant would look like one of another process.
func (k *keeper) newRequest() {
	if k.request == nil || !k.request.Answered && k.request.Unsettled.Load() == 0 {
		k.request = &grantRequest{key: cmp.Or(k.lease.currentRegistration().key(), rand.Text())}
		k.lease.request.Store(k.request)
	}
}

// dropRequest forgets the current request, because its grant was made and has ended.
func (k *keeper) dropRequest() {
	k.request = nil
	k.lease.request.Store(nil)
}

// tryAcquire makes one try of a registration.
func (k *keeper) tryAcquire(ctx context.Context, in *grantRequest) error {
	reg := k.lease.currentRegistration()
	reg.Address = k.client.orOwnAddress(ctx, reg.Address, reg.Port, k.Endpoints)
	id := k.lease.ID()
	c := grantCall(id, GrantOptions{Key: in.key, Exclusive: reg.Exclusive || k.onlyIfFree})
	c.Direct = in.Place.Load() != nil // only the first try uses the session
	c.Limit = k.client.config.RequestTimeout
	c.Patience = min(k.pace.registerTry(), c.Limit)
	body, lock := reg.toWire(), &k.lease.lock
	body.Lock, body.LockLimit, body.LockTry = lock.key, lock.limit, lock.try
	body.Continues, c.UseBy = k.continues, lock.deadline
	if k.lease.currentHold().epoch == 0 {
		body.Choice = k.lease.choice.toWire(k.client.clock)
	}
	c.Body, _ = json.Marshal(body) // never fails
	var grant wire.Grant
	c.Check = func() bool { return grant.Epoch != 0 && grant.TTLMS > 0 }
	var sent *bootclock.Instant // when this try left its queue, if no other can have made the grant
	granted := func(r transport.Reply, err error) error {
		if err != nil {
			return err
		}
		k.trips.add(r.RTT)
		k.lease.pushedBy.Store(r.Link)
		if in.Unsettled.Load() == 1 {
			sent = &r.Sent
		}
		return nil
	}
	_, err := k.TryOnce(ctx, k.grantCtx, &in.Operation, c, &grant, granted, func() {
		if reg.Port != 0 && reg.Address == "" {
			k.client.log.Warn("the lease has a port but no address, because the address of this machine is not known", "id", grant.ID)
		}
		if k.request == in {
			k.takeGrant(&grant, *cmp.Or(sent, &in.Sent))
		}
	})
	return err
}

// takeGrant begins a new epoch. T counts from sent, the first try of the request that
// may have taken effect. If that was long ago, the next heartbeat is
// sent at once, and the state becomes Connected only when that is acknowledged.
func (k *keeper) takeGrant(g *wire.Grant, sent bootclock.Instant) {
	if k.lease.currentRegistration().key() != "" { // an earlier process may have got the grant
		sent = sent.Add(-time.Duration(g.TTLMS-g.ExpiresInMS) * time.Millisecond)
	}

	// This comes first, so that a lease that was ever valid outlives the context of Start.
	if k.stopWaiting != nil && !k.stopWaiting() {
		<-k.lease.ctx.Done() // abandon is under way, and the open request leads to this grant
		return
	}
	k.stopWaiting = nil

	k.lease.denial.Store(nil)
	k.lease.applyGrant(g, sent)
	k.watchEpochEnd(g.Epoch)
	k.pace.ttl = k.lease.TTL()
	k.continues, k.seq = g.Epoch, g.Seq
	k.onlyIfFree = false
	k.drain = k.lease.drain.Load()
	if k.client.clock.Since(sent) < k.pace.ttl/3 {
		k.setConnected()
	}
}

// handleRefusal handles the failure of a registration. If it returns an error, acquireLease
// returns that error. If again is true, the next try asks for another epoch, with a new
// key.
func (k *keeper) handleRefusal(ctx context.Context, err error) (again bool, _ error) {
	gone := lostBy(err, k.lease.ID(), 0)
	switch p, _ := errors.AsType[*wire.Problem](err); {
	case gone != nil && p.Field == "parent":
		k.dropRequest()
		return false, err
	case gone != nil && gone.mayReclaim() && k.lease.currentRegistration().key() == "":
		k.dropRequest()
		return true, nil // the grant was made and has ended before its answer arrived
	case gone != nil:
		k.dropRequest()
		return false, gone
	case errors.Is(err, wire.CodeIDTaken) && k.onlyIfFree:
		return true, k.Wait(ctx, &k.request.Operation, k.pace.standByPause(1))
	case errors.Is(err, wire.CodeIDTaken) && k.wasGranted:
		return false, k.lossToHolder(err)
	case !k.wasGranted && transport.IsDefinite(err):
		return false, err
	}
	if k.wasGranted { // else reportDelay logs it
		k.client.transport.ReportRefusal("register", err)
	}
	status := k.lease.currentStatus()
	if k.lease.lock.name != "" && transport.IsUnreachable(err) && IsNoLeader(status.Err) {
		err = status.Err // the surviving node's diagnosis says more than the silence of a lost one
	}
	k.setState(status.State, err)
	return false, nil
}

// lossToHolder returns the loss of an exclusive lease that has ended, if another process
// took the id before the lease could be registered again.
func (k *keeper) lossToHolder(err error) error {
	gone := &LostError{ID: k.lease.ID(), Epoch: k.lease.currentHold().epoch, cause: wire.CauseReplaced}
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Holder != nil {
		gone.CurrentEpoch = p.Holder.Epoch
	}
	return gone
}

// callbackBuffer is how many calls may wait for a slow callback.
const callbackBuffer = 64

// startCallbacks calls the callbacks of a lease in order, on their own goroutine. So a slow callback
// does not delay heartbeats. When the queue is closed, the goroutine makes the remaining calls and ends.
func (l *Lease) startCallbacks() {
	l.callbacks = make(chan func(), callbackBuffer)
	l.client.spawn(func() {
		for call := range l.callbacks {
			call()
		}
	})
}

// queueCallback queues the call of a callback, and drops the oldest if the queue is full. Only the
// keeper may call it, because notify.Latest allows one sender.
func queueCallback[T any](l *Lease, name string, f func(T), arg T) {
	log := l.client.log
	if f != nil && notify.Latest(l.callbacks, func() { callback.Notify(log, name, f, arg) }) {
		log.Warn("callbacks are too slow, so the oldest waiting call was dropped", "callback", name)
	}
}

// drainAgain drains a lease that was drained before it had to be registered again. If that
// fails, it is tried again after the next heartbeat.
func (k *keeper) drainAgain(ctx context.Context) {
	if !k.drain {
		return
	}
	h := k.lease.currentHold()
	ctx, cancel := context.WithTimeout(ctx, k.pace.patience(&k.trips, k.lease.remaining()))
	defer cancel()
	_, err := k.client.patch(ctx, h.id, wire.Patch{Epoch: h.epoch, State: new(stateDraining)})
	k.drain = err != nil
	if err != nil {
		k.client.log.Warn("the lease was registered again and could not be drained again", "id", h.id, "error", err)
	}
}

// mayBatch reports whether the next heartbeat may be part of a batch. A lock, cancelLeave and drainAgain
// must not wait for other leases, and a ticket's rate limit counts single heartbeats. Health checks would
// begin together, and could overload the application that they check.
func (k *keeper) mayBatch() bool {
	return k.lease.lock.name == "" && !k.leavesOnClose && !k.drain && k.client.config.Ticket == nil && k.health == nil && !k.sendSingly
}
