package registry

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
func (r *Replica) Rest(mono time.Duration) bool {
	d := r.deadlines
	if mono < d.clock.waryUntil || d.wheel.Len()+d.locks.Len() > maxRestingLeases {
		return false
	}
	if d.role.judging {
		ping, hasPings := d.pings.Min()
		if d.now() < d.busyUntil || !d.mayJudge(mono) || d.commits.delay() > 0 || r.Overdue(mono+RestEvery) ||
			hasPings && ping.at <= d.clusterTime(d.now())+noticeMS {
			return false
		}
	}
	d.clock.rest = RestEvery - TickEvery
	return true
}

// scheduleExpiry is scheduleCheck for the time at which a silent lease expires.
func (d *Deadlines) scheduleExpiry(slot uint32, at LeaseTime) {
	if at > d.now()+noticeMS {
		at -= noticeMS
	}
	d.scheduleCheck(slot, at)
}
