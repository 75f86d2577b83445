package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/expiry/internal/wheel"
)

// Tick advances the lease clock and handles the leases that fired. Call it every TickEvery, or see Rest.
// If it comes late by StallAfter or more, it returns by how much, else 0. Its work is bounded.
func (t *Tracker) Tick(mono time.Duration) (stall time.Duration) {
	stall = t.clock.tick(mono)
	if stall > 0 {
		t.pauses.noteStall(t.now(), LeaseTime(stall/time.Millisecond))
		t.pauses.ticksUntilTrust = trustAfter
	} else if !t.clock.onTime {
		t.pauses.noteLateTick()
	} else {
		t.pauses.noteTickOnTime()
	}

	t.scheduleOverduePings()
	locksDone := t.turn(t.locks)
	othersDone := t.turn(t.wheel)
	t.behind = !locksDone || !othersDone
	return stall
}

// turn moves a wheel to the present, and handles the leases that fired. It returns false if work may be left.
func (t *Tracker) turn(w *wheel.Wheel) (done bool) {
	arrived := w.Advance(int64(t.now()/wheelMS), tickWork)
	for range tickWork {
		slot, ok := w.Fired()
		if !ok {
			return arrived
		}
		t.handleFired(slot)
	}
	return false
}

// handleFired handles a lease that fired. If its time has not come, it is scheduled again.
// Otherwise it is parked for ListOverdue or, if this node does not serve, checked again later.
func (t *Tracker) handleFired(slot uint32) {
	ttl := t.leases.At(slot).TTL
	due := t.expiryTime(slot, ttl)

	switch {
	case due > t.now():
		t.scheduleExpiry(slot, due)
	case t.role.serving:
		t.park(slot)
	default:
		t.scheduleCheck(slot, t.now()+t.recheckAfter(slot, ttl))
	}
}

// wheelOf returns the wheel that schedules a lease.
func (t *Tracker) wheelOf(slot uint32) *wheel.Wheel {
	if t.leases.At(slot).IsContender() {
		return t.locks
	}
	return t.wheel
}

// scheduleCheck schedules the next check of a lease.
func (t *Tracker) scheduleCheck(slot uint32, at LeaseTime) {
	t.wheelOf(slot).Schedule(slot, int64((at+wheelMS-1)/wheelMS))
	if t.role.serving && at <= t.now()+noticeMS {
		t.busyUntil = max(t.busyUntil, at+wheelMS)
	}
}

// scheduleExpiry is scheduleCheck for the time at which a silent lease expires.
func (t *Tracker) scheduleExpiry(slot uint32, at LeaseTime) {
	if at > t.now()+noticeMS {
		at -= noticeMS
	}
	t.scheduleCheck(slot, at)
}

// recheckAfter returns the time until an overdue lease that does not expire now is checked again.
func (t *Tracker) recheckAfter(slot, ttl uint32) LeaseTime {
	if t.isPinged(slot) { // a new leader does not wait 3T/4 for it
		return repeatMS
	}
	return max(tickMS, LeaseTime(ttl/2))
}
