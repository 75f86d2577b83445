package expiry

import "github.com/rollcall/rollcall/registry/internal/ordered"

// The deadline of a pinged lease is in cluster time, which every replica knows, so that neither a
// new leader nor a restart gives it a fresh TTL. Cluster time and the tracker's time drift apart: a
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
	return ordered.New(degree, func(a, b pingDeadline) bool {
		return a.at < b.at || a.at == b.at && a.slot < b.slot
	})
}

func (t *Tracker) isPinged(slot uint32) bool {
	return t.leases.At(slot).IsPinged()
}

func (t *Tracker) startPinged(slot, ttl uint32) {
	pingedAt := t.leases.Pings()[t.leases.At(slot).Epoch]
	at := LeaseTime(pingedAt) + LeaseTime(ttl)

	*t.deadline(slot) = at
	t.pings.ReplaceOrInsert(pingDeadline{at, slot})
}

// clusterTime estimates the cluster time at a reading of the tracker's time. On the leader the
// estimate is never ahead, since an entry is applied after it got its time.
func (t *Tracker) clusterTime(now LeaseTime) LeaseTime {
	return LeaseTime(t.core.ClusterMS) + min(now-t.lastEntry, maxAheadMS)
}

// scheduleOverduePings moves pinged leases that are past their deadline to the wheel. Its work is bounded.
func (t *Tracker) scheduleOverduePings() {
	now := t.now()
	for range dueWork {
		first, ok := t.pings.Min()
		if !ok || first.at > t.clusterTime(now) {
			return
		}
		t.pings.DeleteMin()
		t.scheduleCheck(first.slot, now)
	}
}

// pingExpiryTime is expiryTime for a pinged lease.
func (t *Tracker) pingExpiryTime(slot, ttl uint32) LeaseTime {
	return PingExpiry(t.deadlineAt(slot, t.now()), max(t.role.since, t.pauses.graceFrom), ttl)
}

// PingExpiry returns when a leader that has worked since resumed stops waiting for a ping. After a
// failover or a stall, a job that retries its ping gets a grace of 3T/4, at most pingGraceMS. However
// many there are, the wait ends two such periods after the deadline.
func PingExpiry(deadline, resumed LeaseTime, ttl uint32) LeaseTime {
	grace := min(LeaseTime(ttl)*3/4, pingGraceMS)
	return max(deadline+margin(ttl), min(resumed+grace, deadline+2*grace))
}
