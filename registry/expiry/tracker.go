// Package expiry keeps the deadlines of one node, and decides on the leader which silent leases expire.
//
// A [Tracker] is no part of the replicated state. It counts time on a lease clock of its own, and
// reads the leases of its replica. Its decisions are plain values. Package registry makes commands
// of them, which take effect only through the log, and only if no renewal came first.
//
// The package reads no clock. Every mono is a reading of the monotonic clock: the time since the
// process started.
package expiry

import (
	"math"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry/internal/wheel"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
)

// The lease clock of a node.
const (
	// TickEvery is how often the holder of a Replica calls Tick.
	TickEvery = 20 * time.Millisecond
	// TickCap is the most by which one tick advances the lease clock, so that
	// time in which the process did not run does not count against clients. Rest raises it for one tick.
	TickCap = 120 * time.Millisecond
	// StallAfter is how late a tick has to be to count as a stall of the judge.
	StallAfter = 400 * time.Millisecond
)

const (
	trustAfter = 3                 // ticks on time after a stall, before the next burial
	trustLate  = 50                // late ticks that do as well, for a process that is never on time
	repeatMS   = 500               // until a burial that did not come back is proposed again
	wheelMS    = 16                // lease-clock milliseconds of one tick of the wheel
	tickWork   = 30_000            // most leases that one Tick moves in a wheel
	dueWork    = 20_000            // most leases that one Suspects looks at
	longAgo    = math.MinInt64 / 4 // a time so long ago that it moves no burial
	tickMS     = LeaseTime(TickEvery / time.Millisecond)
	deadChunk  = 1 << deadBits // deadlines in a chunk
	deadBits   = 8
)

// Tracker is the judge of one node. It knows for each lease when its TTL has passed, and
// when to check it next. All times are readings of this node's lease clock, without the
// time in which this node as the leader kept its clients from renewing: the judge counts
// only time in which it could have received a renewal.
//
// A renewal writes the deadline and nothing else. The wheel holds for each lease a time
// before which it need not be checked. When that time comes, the lease is scheduled again
// for its current deadline or, on a serving leader, parked for Suspects. So to give a single
// lease more time, it is scheduled later, which takes no memory.
type Tracker struct {
	ClusterClock
	node string

	leases       *lease.Reader
	ends         lease.EndRecords
	declarations Declarations

	wheel     *wheel.Wheel
	locks     *wheel.Wheel // has the contenders instead of wheel, so that no mass expiry delays a lock
	shares    expiryShares
	at        []*[deadChunk]LeaseTime   // by slot; in cluster time for a pinged lease
	pings     ordered.Set[pingDeadline] // pinged leases that are not in the wheel
	role      role
	pauses    pauses
	storm     storm
	commits   slowCommits
	protector protector
	present   LeaseTime // time of the Apply that is running

	takeovers takeovers

	lastEntry LeaseTime // when the entry that set the cluster time was applied
	busyUntil LeaseTime // a check is scheduled shortly before this time, so Rest returns false until then
}

// Contenders counts the holders and waiters of locks.
type Contenders interface {
	// ProtectableContenders returns how many contenders of a namespace lease.Tally counts as protectable.
	ProtectableContenders(ns string) int
}

// Declarations knows which ids somebody expects to be alive.
type Declarations interface {
	IsDeclared(ns, id string) bool
}

// Sources are the parts of the replicated state that a Tracker reads.
type Sources struct {
	Core         *core.State
	Leases       *lease.Reader
	Ends         lease.EndRecords
	Contenders   Contenders
	Declarations Declarations
}

// NewTracker returns the tracker of the node with that id, for a state without leases.
func NewTracker(node string, from Sources) *Tracker {
	return &Tracker{
		ClusterClock: ClusterClock{core: from.Core},
		node:         node,
		leases:       from.Leases,
		ends:         from.Ends,
		declarations: from.Declarations,

		wheel:     wheel.New(0),
		locks:     wheel.New(0),
		pings:     newPingDeadlines(),
		role:      role{since: longAgo},
		pauses:    newPauses(),
		storm:     newStorm(),
		protector: protector{core: from.Core, leases: from.Leases, contenders: from.Contenders},
		takeovers: newTakeovers(),
	}
}

func (d *Tracker) deadline(slot uint32) *LeaseTime {
	for int(slot>>deadBits) >= len(d.at) {
		d.at = append(d.at, new([deadChunk]LeaseTime))
	}
	return &d.at[slot>>deadBits][slot%deadChunk]
}

// Start gives a new lease its full TTL. Its slot may have held another lease before.
func (d *Tracker) Start(slot, ttl uint32) {
	if d.isPinged(slot) {
		d.startPinged(slot, ttl)
		return
	}
	*d.deadline(slot) = d.present + LeaseTime(ttl)
	if !d.leases.At(slot).FollowsParent() {
		d.scheduleExpiry(slot, *d.deadline(slot)+margin(ttl))
	}
}

// Renew gives a lease its full TTL again. Call it before the lease records the renewal.
func (d *Tracker) Renew(slot, ttl uint32) {
	d.noteReturn(slot)
	*d.deadline(slot) = d.present + LeaseTime(ttl)
}

// Stop forgets a lease that is about to end.
func (d *Tracker) Stop(slot uint32) {
	d.wheelOf(slot).Cancel(slot)
	if d.isPinged(slot) {
		d.pings.Delete(pingDeadline{*d.deadline(slot), slot})
	}
}

// RemainingInEntry is Remaining at the time of BeginEntry.
func (d *Tracker) RemainingInEntry(slot uint32) int64 { return d.RemainingAt(slot, d.present) }

// Remaining returns the remaining time of a lease at mono, in milliseconds. It is negative if the
// lease is past its TTL. It changes nothing, so that
// readers may call it concurrently, also for a slot that was never used.
func (d *Tracker) Remaining(slot uint32, mono time.Duration) int64 {
	return d.RemainingAt(slot, d.Read(mono))
}

// RemainingAt returns the remaining time of a lease at a reading of the judge's time.
func (d *Tracker) RemainingAt(slot uint32, now LeaseTime) int64 {
	if int(slot>>deadBits) >= len(d.at) {
		return 0
	}
	return int64(d.deadlineAt(d.leases.TimedBy(slot), now) - now)
}

// now returns the tracker's time at the last tick.
func (d *Tracker) now() LeaseTime { return d.pauses.withoutCommitStalls(d.clock.now) }

// Read returns the tracker's time at mono: the lease clock without the commit stalls.
func (d *Tracker) Read(mono time.Duration) LeaseTime {
	return d.pauses.withoutCommitStalls(d.clock.read(mono))
}

func (d *Tracker) wheelOf(slot uint32) *wheel.Wheel {
	if d.leases.At(slot).IsContender() {
		return d.locks
	}
	return d.wheel
}

// scheduleCheck arranges that the lease in slot is checked at a time.
func (d *Tracker) scheduleCheck(slot uint32, at LeaseTime) {
	d.wheelOf(slot).Schedule(slot, int64((at+wheelMS-1)/wheelMS))
	if d.role.serving && at <= d.now()+noticeMS {
		d.busyUntil = max(d.busyUntil, at+wheelMS)
	}
}

// startLoaded gives a loaded lease a fresh TTL, unless it is pinged. If the clock runs already,
// it may be ahead of its last tick by the most that a tick counts, which is added.
func (d *Tracker) startLoaded(slot, ttl uint32) {
	d.present = d.now()
	if d.clock.begun {
		d.present += LeaseTime(d.clock.limit() / time.Millisecond)
	}
	d.Start(slot, ttl)
}

// Tick advances the lease clock and handles the leases that fired. Call it every TickEvery, or see Rest.
// If it comes late by StallAfter or more, it returns by how much, else 0. Its work is bounded.
func (d *Tracker) Tick(mono time.Duration) (stall time.Duration) {
	stall = d.clock.tick(mono)
	if stall > 0 {
		d.pauses.noteStall(d.now(), LeaseTime(stall/time.Millisecond))
		d.pauses.ticksUntilTrust = trustAfter
	} else if !d.clock.onTime {
		d.pauses.noteLateTick()
	} else {
		d.pauses.noteTickOnTime()
	}
	d.scheduleOverduePings()
	for _, w := range [...]*wheel.Wheel{d.locks, d.wheel} {
		w.Advance(int64(d.now()/wheelMS), tickWork)
		for range tickWork {
			slot, ok := w.Fired()
			if !ok {
				break
			}
			d.handleFired(slot)
		}
	}
	return stall
}

// handleFired handles a lease that fired. If its time has not come, it is scheduled again.
// Otherwise it is parked for the judge, or, if this node does not judge, checked again later.
func (d *Tracker) handleFired(slot uint32) {
	ttl := d.leases.At(slot).TTL
	switch due := d.expiryTime(slot, ttl); {
	case due > d.now():
		d.scheduleExpiry(slot, due)
	case d.role.serving:
		d.park(slot)
	default:
		d.scheduleCheck(slot, d.now()+d.recheckAfter(slot, ttl))
	}
}

// expiryTime returns when the lease may be buried: when its deadline and margin have
// passed, 3T/4 since this node began to serve, and the grace of T/2 after the last
// stall or obstruction. A device also waits for a crowd that is still returning.
//
// However many stalls there were, the grace ends T/2 after the deadline, or T/2 after
// those 3T/4 if that is later. By then the judge could receive renewals for 3T/2 since the
// last one, or for 5T/4 since it began to serve. A holder renews every T/3 and tries again
// after T/4 at most, so a renewal has arrived by then, unless the judge never ran for T/4
// without a break.
func (d *Tracker) expiryTime(slot, ttl uint32) LeaseTime {
	if d.isPinged(slot) {
		return d.pingExpiryTime(slot, ttl)
	}
	half := LeaseTime(ttl / 2)
	at := *d.deadline(slot) + margin(ttl)
	at = max(at, d.role.since+LeaseTime(ttl)*3/4)
	grace := min(d.pauses.graceFrom, at) + half
	return d.waitForStorm(slot, max(at, grace))
}

func margin(ttl uint32) LeaseTime { return LeaseTime(lease.MarginMS(ttl)) }
