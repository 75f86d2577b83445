package expiry

import "github.com/rollcall/rollcall/registry/internal/ordered"

// The deadline of a pinged lease is in cluster time, which every replica knows, so that neither a
// new leader nor a restart gives it a fresh TTL. Cluster time and the judge's time drift apart: a
// replica that catches up applies hours in a second. So the lease waits in a tree that is ordered by
// cluster time, and enters the wheel only when its deadline has passed.

// pingGraceMS is the most time that a pinged lease gets after a failover or a stall.
const pingGraceMS = 60_000

// pingDeadline is the deadline of a pinged lease, in cluster time.
type pingDeadline struct {
	at   LeaseTime
	slot uint32
}

func newPingDeadlines() ordered.Set[pingDeadline] {
	const degree = 16
	return ordered.New(degree, func(a, b pingDeadline) bool { return a.at < b.at || a.at == b.at && a.slot < b.slot })
}

func (d *Tracker) isPinged(slot uint32) bool {
	return d.leases.At(slot).IsPinged()
}

func (d *Tracker) startPinged(slot, ttl uint32) {
	at := LeaseTime(d.leases.Pings()[d.leases.At(slot).Epoch]) + LeaseTime(ttl)
	*d.deadline(slot) = at
	d.pings.ReplaceOrInsert(pingDeadline{at, slot})
}

// clusterTime estimates the cluster time at a reading of the judge's time. On the leader the
// estimate is never ahead, since an entry is applied after it got its time.
func (d *Tracker) clusterTime(now LeaseTime) LeaseTime {
	return LeaseTime(d.core.ClusterMS) + min(now-d.lastEntry, maxAheadMS)
}

// deadlineAt returns the deadline of any lease in the judge's time, as of a reading of that time.
// It changes nothing.
func (d *Tracker) deadlineAt(slot uint32, now LeaseTime) LeaseTime {
	at := d.at[slot>>deadBits][slot%deadChunk]
	if d.isPinged(slot) {
		return now + at - d.clusterTime(now)
	}
	return at
}

// scheduleOverduePings moves pinged leases that are past their deadline to the wheel. Its work is bounded.
func (d *Tracker) scheduleOverduePings() {
	now := d.now()
	for range dueWork {
		first, some := d.pings.Min()
		if !some || first.at > d.clusterTime(now) {
			return
		}
		d.pings.DeleteMin()
		d.scheduleCheck(first.slot, now)
	}
}

// pingExpiryTime is expiryTime for a pinged lease.
func (d *Tracker) pingExpiryTime(slot, ttl uint32) LeaseTime {
	return PingExpiry(d.deadlineAt(slot, d.now()), max(d.role.since, d.pauses.graceFrom), ttl)
}

// PingExpiry returns when a leader that has worked since resumed stops waiting for a ping. After a
// failover or a stall, a job that retries its ping gets a grace of 3T/4, at most pingGraceMS. However
// many there are, the wait ends two such periods after the deadline.
func PingExpiry(deadline, resumed LeaseTime, ttl uint32) LeaseTime {
	grace := min(LeaseTime(ttl)*3/4, pingGraceMS)
	return max(deadline+margin(ttl), min(resumed+grace, deadline+2*grace))
}

// recheckAfter returns the time until an overdue lease that is not buried now is checked again.
func (d *Tracker) recheckAfter(slot, ttl uint32) LeaseTime {
	if d.isPinged(slot) { // a new leader does not wait 3T/4 for it
		return repeatMS
	}
	return max(tickMS, LeaseTime(ttl/2))
}
