package clientsdk

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// This file decides when a keeper sends its heartbeats and their further tries. "Renewals" in
// docs/reference/clients.md states the schedule for all clients.

// heartbeatTime is the time of the next heartbeat: the time after from, by the client's
// clock, which also counts while the machine sleeps.
type heartbeatTime struct {
	from    bootclock.Instant
	after   time.Duration
	routine bool // the heartbeat is in no hurry, so the node may delay it
	retry   bool // the last heartbeat has failed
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
		return heartbeatTime{from: base, after: backoff.Jitter(k.pace.ttl/3, 10)}
	}
	after := k.pace.routineInterval()
	return heartbeatTime{from: base, after: after, routine: k.client.clock.Since(base) < after}
}

// nextAfter sets the state of the lease after a heartbeat that ended with err and took the
// time taken. It returns the time of the next heartbeat.
func (k *keeper) nextAfter(ctx context.Context, err error, taken time.Duration) heartbeatTime {
	valid := k.lease.Valid()
	switch {
	case err != nil:
		k.setState(Reconnecting, k.lease.denial.Load().Explain(k.client.transport, err))
		pause := max(k.pace.pauseAfterFailure(valid, taken), k.pauseAskedBy(err))
		return heartbeatTime{from: k.client.clock.Now(), after: k.hurriedPause(pause), retry: true}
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
	if left := k.lease.remaining(); left > 0 {
		return min(transport.RetryAfter(err), left/3)
	}
	return transport.RetryAfter(err)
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

// patience returns how long a node has to respond to a heartbeat before the next one is asked. direct says
// that the try does not use the session.
func (k *keeper) patience(direct bool) time.Duration {
	left := k.lease.remaining()
	patience := k.beforeStop(min(k.pace.patience(&k.trips, left), k.pace.ttl, k.client.config.RequestTimeout))
	if k.hasSlept() {
		// Little of T may be left, and the connection may have broken in the meantime.
		patience = min(patience, max(left/2, k.pace.clockCheck()))
	}
	if !direct && left > 0 && k.doubtsSession() {
		patience = min(patience, k.pace.clockCheck()+2*time.Duration(k.trips.newest.Load())) // leaves time for a try over HTTP
	}
	return patience
}

// doubtsSession reports whether the last heartbeat has failed at the only endpoint. If that is a load
// balancer, the session may have reconnected to the failed node before the balancer removed it.
func (k *keeper) doubtsSession() bool {
	return k.client.session != nil && k.client.transport.HasOneNode() && k.lease.currentStatus().State == Reconnecting
}

// hurriedPatience shortens the patience of a try as the lease's end nears, but leaves a slow link
// the time that it usually takes.
func (k *keeper) hurriedPatience(patience time.Duration) time.Duration {
	return max(k.beforeEnd(patience), k.trips.allowance())
}

// hurriedPause shortens the pause before a further try as the stop margin or the lease's end nears.
func (k *keeper) hurriedPause(pause time.Duration) time.Duration {
	return k.beforeStop(k.beforeEnd(pause))
}

// beforeEnd shortens a pause or a timeout, so that the lease keeps trying until its end.
//
// It does not while the cluster seems to have no leader. No lease expires then, and a node holds
// each request for about 2 s, so every further try would need another connection.
func (k *keeper) beforeEnd(d time.Duration) time.Duration {
	if k.client.renewer.noLeader.Load() {
		return d
	}
	return k.pace.shorten(d, k.lease.remaining())
}

// beforeStop shortens a pause or a timeout of a contender, so that it keeps trying until its stop
// margin begins. That has no exception, because the margin also nears while the cluster has no leader.
func (k *keeper) beforeStop(d time.Duration) time.Duration {
	lock := &k.lease.lock
	if lock.name == "" {
		return d
	}
	return k.pace.shorten(d, k.lease.remaining()-lock.stopMargin(k.pace.ttl))
}

// needsHealthCheck reports whether the heartbeat that is due must wait for a health check. A retry
// that comes early because the lease's end is near uses the last result, so the checks keep their pace.
func (k *keeper) needsHealthCheck() bool {
	if k.health == nil || k.checked {
		return false
	}
	if !k.next.retry || k.lease.lock.name != "" {
		return true
	}
	return time.Since(k.checkedAt) >= k.pace.shortestRetryInterval()
}
