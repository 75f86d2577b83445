package expiry

import "time"

// RestEvery replaces TickEvery when [Tracker.Rest] allows it.
const RestEvery = 100 * time.Millisecond

const (
	// noticeMS is how long before its expiry a lease is checked once more, which ends any rest in time.
	noticeMS = LeaseTime(RestEvery/time.Millisecond) + 2*wheelMS

	// A tick that is late by waryAfter prevents rests for waryFor, so that a starved process measures its pauses closely.
	waryAfter = 50 * time.Millisecond
	waryFor   = 10 * time.Second
)

// Rest reports whether nothing falls due here within RestEvery. Call it after Tick, and after the
// decisions of that tick. If it returns true, the next Tick may take that long without being late.
// needsEntry reports whether the state machine has work at a time.
func (t *Tracker) Rest(mono time.Duration, needsEntry func(mono time.Duration) bool) bool {
	if mono < t.clock.waryUntil || t.behind {
		return false
	}
	if t.role.serving && t.leaderHasWork(mono, needsEntry) {
		return false
	}

	t.clock.rest = RestEvery - TickEvery
	return true
}

// leaderHasWork reports whether a serving leader needs its ticks within the next RestEvery.
func (t *Tracker) leaderHasWork(mono time.Duration, needsEntry func(mono time.Duration) bool) bool {
	if t.now() < t.busyUntil || !t.mayDecide(mono) || t.commits.delay() > 0 {
		return true
	}
	if needsEntry(mono + RestEvery) {
		return true
	}

	ping, hasPings := t.pings.Min()
	return hasPings && ping.at <= t.clusterTime(t.now())+noticeMS
}
