package clientsdk

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// beat is one heartbeat. All its tries carry the same seq, so it takes effect once,
// whichever try arrives.
type beat struct {
	transport.Operation

	seq   uint64
	tried bool // at least one try was made
}

// errSeqUsed is the error of a heartbeat that the cluster calls a duplicate although no
// other try of it can have arrived. Then another process that has this epoch has used the
// seq, and nothing was renewed.
var errSeqUsed = errors.New("the seq of this heartbeat was used before")

// healthStep says how far the health check for the next heartbeat is. A lease that is due with many
// others checks its health on its own goroutine, so that a slow check delays no other lease.
type healthStep uint8

const (
	unchecked     healthStep = iota
	checkForBatch            // the renewer has resumed the keeper for the check, and expects it back
	checked
)

// healthLinger is how long a healthy lease waits for the checks of the others in its batch.
const healthLinger = 10 * time.Millisecond

// renewLease sends the heartbeats that are due. It returns nil when it has parked the keeper, a
// *LostError, or the cause of ctx's end.
func (k *keeper) renewLease(ctx context.Context) error {
	for {
		due, err := k.takeEvents(ctx)
		switch {
		case err != nil:
			return err
		case !due && k.client.renewer.park(k):
			return nil
		case !due:
			continue
		}

		routine := k.isRoutine()
		if k.health != checked {
			if err := k.awaitHealthy(ctx); err != nil {
				return err
			}
			k.leaveDisconnected()
		}
		routine = routine && k.lease.Status().State == Connected
		if k.health == checkForBatch {
			k.health, k.next = checked, heartbeatTime{from: k.client.clock.Now(), after: healthLinger, routine: routine}
			continue
		}

		var background time.Duration
		if routine && !k.hasSlept() {
			background = k.pace.longestWait()
		}
		began := time.Now().Add(background) // see pace.routineInterval
		k.health = unchecked
		k.batched.Store(false)
		err = k.sendHeartbeat(ctx, background)
		if _, gone := errors.AsType[*LostError](err); gone {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		k.next = k.nextAfter(ctx, err, time.Since(began))
	}
}

// nextAfter sets the state of the lease after a heartbeat that ended with err and took the
// time taken. It returns the time of the next heartbeat.
func (k *keeper) nextAfter(ctx context.Context, err error, taken time.Duration) heartbeatTime {
	valid := k.lease.Valid()
	switch {
	case err != nil:
		k.setState(Reconnecting, k.lease.lastDenial().Explain(k.client.transport, err))
		return heartbeatTime{from: k.client.clock.Now(), after: k.beforeStop(max(k.pace.pauseAfterFailure(valid, taken), k.pauseAskedBy(err)))}
	case !valid: // it was renewed, but too long ago to count
		return heartbeatTime{from: k.client.clock.Now(), after: k.pace.pauseBefore(1)}
	}
	k.setConnected()
	k.drainAgain(ctx)
	return k.nextHeartbeat()
}

// pauseAskedBy returns the Retry-After of a refused heartbeat. While the lease is valid, that
// is cut to a third of what is left of T, so that waiting never costs the lease.
func (k *keeper) pauseAskedBy(err error) time.Duration {
	if left := k.lease.Remaining(); left > 0 {
		return min(RetryAfter(err), left/3)
	}
	return RetryAfter(err)
}

// heartbeatTime is the time of the next heartbeat: the time after from, by the client's
// clock, which also counts while the machine sleeps.
type heartbeatTime struct {
	from    bootclock.Instant
	after   time.Duration
	routine bool // the heartbeat is in no hurry, so the node may delay it
}

// sooner returns the earlier of a and now + d. The result is never routine.
func (a heartbeatTime) sooner(c bootclock.Clock, d time.Duration) heartbeatTime {
	if a.after-c.Since(a.from) <= d {
		return heartbeatTime{from: a.from, after: a.after}
	}
	return heartbeatTime{from: c.Now(), after: d}
}

// nextHeartbeat returns the time of the next heartbeat after one that was acknowledged.
func (k *keeper) nextHeartbeat() heartbeatTime {
	base := k.lease.currentHold().base
	if k.lease.lock.name != "" {
		return heartbeatTime{from: base, after: k.pace.interval()}
	}
	after := k.pace.routineInterval()
	return heartbeatTime{from: base, after: after, routine: k.client.clock.Since(base) < after}
}

// hasSlept reports whether the machine has slept since the last renewal.
func (k *keeper) hasSlept() bool {
	return k.client.clock.Slept(k.lease.currentHold().base) > k.pace.clockCheck()
}

// untilHeartbeat returns the time until the next heartbeat, which is negative if that is late.
func (k *keeper) untilHeartbeat() time.Duration {
	return k.next.after - k.client.clock.Since(k.next.from)
}

// isRoutine reports whether the next heartbeat is a routine one, and not late.
func (k *keeper) isRoutine() bool { return k.next.routine && -k.untilHeartbeat() < k.pace.clockCheck() }

// takeEvents handles what has happened while the keeper was parked, and reports whether a heartbeat is
// due. It returns a *LostError if the session reports that the lease has ended. If that report has no
// certificate, a heartbeat is due, and its response gives the reason.
func (k *keeper) takeEvents(ctx context.Context) (due bool, _ error) {
	for ctx.Err() == nil {
		if k.untilHeartbeat() <= 0 {
			return true, nil
		}

		select {
		case o := <-k.Outcomes:
			k.TakeOutcome(o)
			switch {
			case lostBy(o.Err, "", 0) != nil:
				k.hurry() // the next heartbeat finds out whether this epoch has ended
			case o.Err == nil && k.lease.Valid() && k.lease.Status().State != Connected:
				k.setConnected()
				k.next = k.nextHeartbeat()
			}
		case <-k.renewNow:
			k.hurry()
		case <-k.newLink:
			k.next = k.next.sooner(k.client.clock, rand.N(k.pace.clockCheck()))
		case gone := <-k.lost:
			switch {
			case gone.Epoch != k.watchedEpoch:
			case gone.Certificate == nil:
				k.hurry()
			default:
				return false, gone
			}
		default:
			return false, nil
		}
	}
	return false, context.Cause(ctx)
}

// hurry makes the next heartbeat due at once.
func (k *keeper) hurry() { k.next = heartbeatTime{from: k.client.clock.Now()} }

// sendHeartbeat renews the lease with the next seq. It makes up to three tries, each at
// another endpoint. The node may delay the first try by up to background.
func (k *keeper) sendHeartbeat(ctx context.Context, background time.Duration) (err error) {
	k.seq++
	b := &beat{seq: k.seq}
	began := time.Now()
	for n := range heartbeatTries {
		if err := k.Wait(ctx, &b.Operation, k.beforeStop(max(k.pace.pauseBefore(n)-time.Since(began), k.pauseAskedBy(err)))); err != nil || b.Answered {
			return err
		}
		began = time.Now().Add(background) // see pace.routineInterval
		token := k.client.transport.Credentials.Last()
		if err = k.tryBeat(ctx, b, background); err == nil || ctx.Err() != nil {
			return err
		}
		if gone := lostBy(err, k.lease.ID(), k.lease.currentHold().epoch); gone != nil {
			return gone
		}
		k.client.transport.ReportRefusal("heartbeat", err)
		if IsDenied(err) {
			k.lease.setDenial(transport.TokenDenial{Token: token, Err: err})
		}
		if k.skipSeq(err) {
			b = &beat{seq: k.seq}
		}
		if background > 0 && k.leavesOnClose && errors.Is(err, transport.ErrLinkBroken) {
			began = time.Time{} // no pause, because cancelLeave waits for the end of this heartbeat
		}
		background = 0
	}
	return err
}

// tryBeat makes one try of a heartbeat, which the node may delay by up to background.
func (k *keeper) tryBeat(ctx context.Context, b *beat, background time.Duration) error {
	h := k.lease.currentHold()
	body := wire.Heartbeat{Epoch: h.epoch, Seq: b.seq}
	if k.rtt > 0 {
		body.RTTMS = new(float64(k.rtt) / float64(time.Millisecond))
	}
	c := heartbeatCall(h.id)
	c.Direct, b.tried = b.tried, true
	c.Limit = min(k.pace.ttl, k.client.config.RequestTimeout)
	c.Patience = k.patience(c.Direct)
	c.Background, c.Patience, c.Limit = background, c.Patience+background, c.Limit+background
	if err := c.SetBody(body); err != nil {
		return err
	}
	var renewed wire.Renewed
	c.Check = func() bool { return renewed.Epoch == h.epoch && renewed.TTLMS > 0 }
	acknowledged := func(r transport.Reply) error { return k.lease.acknowledgeRenewal(&renewed, &b.Operation, r) }
	_, err := k.TryOnce(ctx, ctx, &b.Operation, c, &renewed, acknowledged, func() {
		k.pace.ttl = k.lease.TTL()
		k.rtt = k.Trips[0]
	})
	return err
}

// patience returns how long a node has to respond to a heartbeat before the next one is asked. direct says
// that the try does not use the session.
func (k *keeper) patience(direct bool) time.Duration {
	left := k.lease.Remaining()
	patience := k.beforeStop(min(k.pace.patience(k.Trips, left), k.pace.ttl, k.client.config.RequestTimeout))
	if k.hasSlept() {
		// Little of T may be left, and the connection may have broken in the meantime.
		patience = min(patience, max(left/2, k.pace.clockCheck()))
	}
	if !direct && left > 0 && k.doubtsSession() {
		patience = min(patience, k.pace.clockCheck()+2*k.Trips[0]) // leaves time for a try over HTTP
	}
	return patience
}

// doubtsSession reports whether the last heartbeat has failed at the only endpoint. If that is a load
// balancer, the session may have reconnected to the failed node before the balancer removed it.
func (k *keeper) doubtsSession() bool {
	return k.client.session != nil && k.client.transport.HasOneNode() && k.lease.Status().State == Reconnecting
}

// acknowledgeRenewal notes that the lease was renewed, so that T starts again. If the answer
// calls the heartbeat a duplicate, an earlier try has renewed the lease, and T counts from
// the first try. If no other try can have arrived, another process has used the seq,
// nothing was renewed, and acknowledgeRenewal returns errSeqUsed. That may also be the case
// after a try that got lost, so a duplicate never counts for longer than the time that the
// cluster reports as left.
func (l *Lease) acknowledgeRenewal(renewed *wire.Renewed, e *transport.Operation, r transport.Reply) error {
	base := r.Sent
	if renewed.Duplicate {
		if e.Unsettled.Load() < 2 {
			return errSeqUsed
		}
		age := time.Duration(renewed.TTLMS-renewed.ExpiresInMS) * time.Millisecond
		if base = r.Sent.Add(-age); e.Sent.At.Before(base.At) {
			base = e.Sent
		}
	}
	if r.Link != nil {
		l.pushedBy.Store(r.Link)
	}
	l.setDenial(transport.TokenDenial{})
	l.applyRenewal(renewed, base)
	return nil
}

func (l *Lease) setDenial(d transport.TokenDenial) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.denial = d
}

func (l *Lease) lastDenial() transport.TokenDenial {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.denial
}

// skipSeq chooses a new seq after the cluster has refused the last one, and returns whether
// it did. The cluster's seq is the same or higher if another process has this epoch, or if
// this machine was restored to an earlier state. It is much lower if the cluster was
// restored to an earlier state. In each case the next seq follows the cluster's.
func (k *keeper) skipSeq(err error) bool {
	if errors.Is(err, errSeqUsed) {
		k.seq++
		return true
	}
	p, ok := errors.AsType[*wire.Problem](err)
	switch {
	case !ok || p.CurrentSeq == nil && p.Code != wire.CodeStaleSequence:
		return false
	case p.CurrentSeq != nil:
		k.seq = *p.CurrentSeq
	}
	k.seq++
	return true
}

// drainAgain drains a lease that was drained before it had to be registered again. If that
// fails, it is tried again after the next heartbeat.
func (k *keeper) drainAgain(ctx context.Context) {
	if !k.drain {
		return
	}
	h := k.lease.currentHold()
	ctx, cancel := context.WithTimeout(ctx, k.pace.patience(k.Trips, k.lease.Remaining()))
	defer cancel()
	_, err := k.client.Patch(ctx, h.id, wire.Patch{Epoch: h.epoch, State: new(stateDraining)})
	k.drain = err != nil
	if err != nil {
		k.client.log.Warn("the lease was registered again and could not be drained again", "id", h.id, "error", err)
	}
}

// The timing of a lease with TTL T. If no endpoint answers, a heartbeat makes its three
// tries within T/2, and a fourth try begins before T has passed. So a lease survives one or
// two dead nodes as long as a third one answers.
const (
	heartbeatTries  = 3
	maxFailurePause = 10 * time.Second // longest pause between failed heartbeats, however long T is
	maxPause        = time.Second      // longest pause before the second try of a heartbeat
	maxClockCheck   = time.Second      // longest time between two readings of the clock
	minRegisterTry  = 500 * time.Millisecond
)

// pace computes the timing of a lease from its TTL.
type pace struct{ ttl time.Duration }

// interval returns how long after an acknowledged heartbeat of a lock's contender the next one is due.
func (p pace) interval() time.Duration { return backoff.Jitter(p.ttl/3, 10) }

// routineInterval is interval for a heartbeat that the node may delay. The wait takes the place of the
// upper jitter. Timeouts and retries count from the end of the longest wait, so the lease survives
// the same outages.
func (p pace) routineInterval() time.Duration { return p.ttl/3 - rand.N(p.ttl/30+1) }

// lead returns how much earlier than planned a heartbeat may leave, in order to join a batch.
func (p pace) lead() time.Duration { return p.ttl / 30 }

// longestWait returns how long a node may delay a routine heartbeat.
func (p pace) longestWait() time.Duration { return min(p.ttl/30, transport.MaxBackgroundWait) }

// clockCheck returns how often the renewer reads the clock.
// It has to, because timers do not count the time in which the machine sleeps.
func (p pace) clockCheck() time.Duration { return min(p.ttl/24, maxClockCheck) }

// tryTimeout returns how long an endpoint has to answer a heartbeat before the next
// endpoint is asked, if round trips are short.
func (p pace) tryTimeout() time.Duration { return p.ttl / 6 }

// patience is tryTimeout for a connection whose last two round trips took trips, with the
// time left until the lease runs out. On a slow connection it is one and a half times the
// shorter round trip, so that a single slow answer changes nothing, but at most half of
// left.
func (p pace) patience(trips [2]time.Duration, left time.Duration) time.Duration {
	usual := min(trips[0], trips[1])
	return max(p.tryTimeout(), min(usual+usual/2, left/2))
}

// pauseBefore returns the shortest time from the beginning of one try of a heartbeat to the
// beginning of try n. Half of it is random. So an endpoint that refuses at once is not
// followed by the next one at once. After an endpoint that was silent for T/6, no time is
// left to wait.
func (p pace) pauseBefore(n int) time.Duration { return p.retry().PauseBefore(n) }

func (p pace) retry() transport.Retry {
	return transport.Retry{Tries: heartbeatTries, Base: min(p.ttl/24, maxPause), Max: p.ttl / 6}
}

// pauseAfterFailure returns how long a lease waits after all tries of a heartbeat have
// failed, or after its health check has failed. taken is the time that this took, and is
// subtracted. The pause is shorter while the lease is valid, because it can still be saved.
func (p pace) pauseAfterFailure(valid bool, taken time.Duration) time.Duration {
	part := p.ttl / 3
	if valid {
		part = p.ttl / 4
	}
	return max(backoff.Jitter(min(part, maxFailurePause), 10)-taken, p.pauseBefore(1))
}

// registerTry returns how long an endpoint has to answer a registration before the next
// endpoint is asked.
func (p pace) registerTry() time.Duration { return max(p.ttl/3, minRegisterTry) }

// registerPause returns how long to wait before try n of a registration.
func (p pace) registerPause(n int) time.Duration {
	return Retry{Base: 100 * time.Millisecond, Max: max(min(p.ttl/3, 5*time.Second), 200*time.Millisecond)}.pauseBefore(n)
}

// standByPause returns how long to wait before asking for an id again that others have
// taken n times in a row: T, 2T, 4T and so on up to 16T, and up to a quarter more.
func (p pace) standByPause(n int) time.Duration {
	d := backoff.Exponential{First: p.ttl, Max: 16 * p.ttl}.Delay(max(n, 1))
	return d + backoff.HalfJitter(d/4)
}

// healthTimeout returns how long one call of Health may take.
func (p pace) healthTimeout(wanted time.Duration) time.Duration {
	if wanted > 0 {
		return min(wanted, p.ttl/6)
	}
	return p.ttl / 6
}
