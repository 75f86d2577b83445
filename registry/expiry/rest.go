package expiry

import "time"

// RestEvery replaces TickEvery when [Replica.Rest] allows it.
const RestEvery = 100 * time.Millisecond

const (
	// noticeMS is how long before its expiry a lease is checked once more, which ends any rest in time.
	noticeMS = LeaseTime(RestEvery/time.Millisecond) + 2*wheelMS
	// maxRestingLeases keeps the work of one tick short.
	maxRestingLeases = 20_000

	// A tick that is late by waryAfter prevents rests for waryFor, so that a starved process measures its pauses closely.
	waryAfter = 50 * time.Millisecond
	waryFor   = 10 * time.Second
)

// Rest reports whether nothing falls due here within RestEvery. Call it after Tick, and after the
// decisions of that tick. If it returns true, the next Tick may take that long without being late.
// needsEntry reports whether the state machine has work at a time.
func (d *Tracker) Rest(mono time.Duration, needsEntry func(mono time.Duration) bool) bool {
	if mono < d.clock.waryUntil || d.wheel.Len()+d.locks.Len() > maxRestingLeases {
		return false
	}
	if d.role.serving {
		ping, hasPings := d.pings.Min()
		if d.now() < d.busyUntil || !d.mayDecide(mono) || d.commits.delay() > 0 || needsEntry(mono+RestEvery) ||
			hasPings && ping.at <= d.clusterTime(d.now())+noticeMS {
			return false
		}
	}
	d.clock.rest = RestEvery - TickEvery
	return true
}

// scheduleExpiry is scheduleCheck for the time at which a silent lease expires.
func (d *Tracker) scheduleExpiry(slot uint32, at LeaseTime) {
	if at > d.now()+noticeMS {
		at -= noticeMS
	}
	d.scheduleCheck(slot, at)
}
