package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// deadline returns where the deadline of a slot is stored. It allocates the chunk if necessary.
func (t *Tracker) deadline(slot uint32) *LeaseTime {
	for int(slot>>chunkBits) >= len(t.deadlines) {
		t.deadlines = append(t.deadlines, new([chunkSize]LeaseTime))
	}
	return &t.deadlines[slot>>chunkBits][slot%chunkSize]
}

// Start gives a new lease its full TTL. Its slot may have held another lease before.
func (t *Tracker) Start(slot, ttl uint32) {
	if t.isPinged(slot) {
		t.startPinged(slot, ttl)
		return
	}

	*t.deadline(slot) = t.present + LeaseTime(ttl)
	if !t.leases.At(slot).FollowsParent() {
		t.scheduleExpiry(slot, *t.deadline(slot)+margin(ttl))
	}
}

// Renew gives a lease its full TTL again. Call it before the lease records the renewal.
func (t *Tracker) Renew(slot, ttl uint32) {
	t.noteReturn(slot)
	*t.deadline(slot) = t.present + LeaseTime(ttl)
}

// Stop forgets a lease that is about to end.
func (t *Tracker) Stop(slot uint32) {
	t.wheelOf(slot).Cancel(slot)
	if t.isPinged(slot) {
		t.pings.Delete(pingDeadline{*t.deadline(slot), slot})
	}
}

// Remaining returns the remaining time of a lease at mono, in milliseconds. It is negative if the
// lease is past its TTL. It changes nothing, so readers may call it concurrently, also for a slot
// that was never used.
func (t *Tracker) Remaining(slot uint32, mono time.Duration) int64 {
	return t.RemainingAt(slot, t.Read(mono))
}

// RemainingInEntry is Remaining at the time of BeginEntry.
func (t *Tracker) RemainingInEntry(slot uint32) int64 { return t.RemainingAt(slot, t.present) }

// RemainingAt returns the remaining time of a lease at a reading of the tracker's time.
func (t *Tracker) RemainingAt(slot uint32, now LeaseTime) int64 {
	if int(slot>>chunkBits) >= len(t.deadlines) {
		return 0
	}
	return int64(t.deadlineAt(t.leases.TimedBy(slot), now) - now)
}

// deadlineAt returns the deadline of any lease in the tracker's time, as of a reading of that time.
// It changes nothing.
func (t *Tracker) deadlineAt(slot uint32, now LeaseTime) LeaseTime {
	at := t.deadlines[slot>>chunkBits][slot%chunkSize]
	if t.isPinged(slot) {
		return now + at - t.clusterTime(now)
	}
	return at
}

// lastRenewal returns when a lease was granted, renewed or loaded here.
func (t *Tracker) lastRenewal(slot uint32) LeaseTime {
	ttl := t.leases.At(slot).TTL
	return t.deadlineAt(slot, t.now()) - LeaseTime(ttl)
}

// expiryTime returns when the lease may expire: when its deadline and margin have
// passed, 3T/4 since this node began to serve, and the grace of T/2 after the last
// stall or commit stall. A device also waits for the end of a reconnect storm.
//
// However many stalls there were, the grace ends T/2 after the deadline, or T/2 after
// those 3T/4 if that is later. By then the leader could receive renewals for 3T/2 since the
// last one, or for 5T/4 since it began to serve. A holder renews every T/3 and tries again
// after T/4 at most, so a renewal has arrived by then, unless the leader never ran for T/4
// without a break.
func (t *Tracker) expiryTime(slot, ttl uint32) LeaseTime {
	if t.isPinged(slot) {
		return t.pingExpiryTime(slot, ttl)
	}

	half := LeaseTime(ttl / 2)
	at := *t.deadline(slot) + margin(ttl)
	at = max(at, t.role.since+LeaseTime(ttl)*3/4)
	grace := min(t.pauses.graceFrom, at) + half
	return t.waitForStorm(slot, max(at, grace))
}

func margin(ttl uint32) LeaseTime { return LeaseTime(lease.MarginMS(ttl)) }

// Loaded gives every loaded lease that is not pinged a fresh TTL.
func (t *Tracker) Loaded() {
	t.leases.Each(func(slot uint32, l *lease.Live) { t.startLoaded(slot, l.TTL) })
	t.applied = t.clock.now
	t.lastEntry = t.now()
}

// startLoaded gives a loaded lease a fresh TTL, unless it is pinged. If the clock runs already,
// it may be ahead of its last tick by the most that a tick counts, which is added.
func (t *Tracker) startLoaded(slot, ttl uint32) {
	t.present = t.now()
	if t.clock.begun {
		t.present += LeaseTime(t.clock.limit() / time.Millisecond)
	}
	t.Start(slot, ttl)
}
