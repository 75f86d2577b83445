package registry

import (
	"math"
	"time"

	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/wheel"
)

// The lease clock of a node.
const (
	// TickEvery is how often the holder of a Replica calls Tick.
	TickEvery = 20 * time.Millisecond
	// TickCap is the most by which one tick advances the lease clock, so that
	// time in which the process did not run does not count against clients. Replica.Rest raises it for one tick.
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

// Deadlines is the judge of one node. It knows for each lease when its TTL has passed, and
// when to check it next. All times are readings of this node's lease clock, without the
// time in which this node as the leader kept its clients from renewing: the judge counts
// only time in which it could have received a renewal.
//
// A renewal writes the deadline and nothing else. The wheel holds for each lease a time
// before which it need not be checked. When that time comes, the lease is scheduled again
// for its current deadline or, on a serving leader, parked for Suspects. So to give a single
// lease more time, it is scheduled later, which takes no memory.
type Deadlines struct {
	node    string
	clock   clock
	wheel   *wheel.Wheel
	locks   *wheel.Wheel // has the contenders instead of wheel, so that no mass expiry delays a lock
	shares  expiryShares
	at      []*[deadChunk]LeaseTime   // by slot; in cluster time for a pinged lease
	pings   ordered.Set[pingDeadline] // pinged leases that are not in the wheel
	leases  leaseOf
	role    judgeRole
	pauses  pauses
	crowd   crowd
	commits slowCommits
	guard   *guard
	present LeaseTime // time of the Apply that is running

	takeovers takeovers

	lastEntry LeaseTime // when the entry that set the cluster time was applied
	busyUntil LeaseTime // a check is scheduled shortly before this time, so Replica.Rest returns false until then
}

// leaseOf tells which lease a slot holds.
type leaseOf func(slot uint32) (epoch, seq uint64, ttl uint32)

func newDeadlines(node string, leases leaseOf, g *guard) *Deadlines {
	return &Deadlines{
		node: node, wheel: wheel.New(0), leases: leases, role: judgeRole{since: longAgo}, pauses: newPauses(), guard: g,
		pings: newPingDeadlines(), locks: wheel.New(0), crowd: newCrowd(), takeovers: newTakeovers(),
	}
}

func (d *Deadlines) deadline(slot uint32) *LeaseTime {
	for int(slot>>deadBits) >= len(d.at) {
		d.at = append(d.at, new([deadChunk]LeaseTime))
	}
	return &d.at[slot>>deadBits][slot%deadChunk]
}

// startLease gives a new lease its full TTL. Its slot may have held another lease before.
func (d *Deadlines) startLease(slot, ttl uint32) {
	if d.isPinged(slot) {
		d.startPinged(slot, ttl)
		return
	}
	*d.deadline(slot) = d.present + LeaseTime(ttl)
	if !d.guard.state.leases.At(slot).FollowsParent() {
		d.scheduleExpiry(slot, *d.deadline(slot)+margin(ttl))
	}
}

// renewLease gives a lease its full TTL again. Call it before the lease records the renewal.
func (d *Deadlines) renewLease(slot, ttl uint32) {
	d.noteReturn(slot)
	*d.deadline(slot) = d.present + LeaseTime(ttl)
}

func (d *Deadlines) stopLease(slot uint32) {
	d.wheelOf(slot).Cancel(slot)
	if d.isPinged(slot) {
		d.pings.Delete(pingDeadline{*d.deadline(slot), slot})
	}
}

func (d *Deadlines) remaining(slot uint32) int64 { return d.remainingFrom(slot, d.present) }

// remainingAt returns the remaining time of a lease at mono. It changes nothing, so that
// readers may call it concurrently, also for a slot that was never used.
func (d *Deadlines) remainingAt(slot uint32, mono time.Duration) int64 {
	return d.remainingFrom(slot, d.read(mono))
}

// remainingFrom returns the remaining time of a lease at a reading of the judge's time.
func (d *Deadlines) remainingFrom(slot uint32, now LeaseTime) int64 {
	if int(slot>>deadBits) >= len(d.at) {
		return 0
	}
	return int64(d.deadlineAt(d.guard.state.leases.TimedBy(slot), now) - now)
}

// now returns the judge's time at the last tick, and read the time at mono.
func (d *Deadlines) now() LeaseTime { return d.pauses.withoutObstructions(d.clock.now) }

func (d *Deadlines) read(mono time.Duration) LeaseTime {
	return d.pauses.withoutObstructions(d.clock.read(mono))
}

func (d *Deadlines) wheelOf(slot uint32) *wheel.Wheel {
	if d.guard.state.leases.At(slot).IsContender() {
		return d.locks
	}
	return d.wheel
}

// scheduleCheck arranges that the lease in slot is checked at a time.
func (d *Deadlines) scheduleCheck(slot uint32, at LeaseTime) {
	d.wheelOf(slot).Schedule(slot, int64((at+wheelMS-1)/wheelMS))
	if d.role.judging && at <= d.now()+noticeMS {
		d.busyUntil = max(d.busyUntil, at+wheelMS)
	}
}

// startLoaded gives a loaded lease a fresh TTL, unless it is pinged. If the clock runs already,
// it may be ahead of its last tick by the most that a tick counts, which is added.
func (d *Deadlines) startLoaded(slot, ttl uint32) {
	d.present = d.now()
	if d.clock.begun {
		d.present += LeaseTime(d.clock.limit() / time.Millisecond)
	}
	d.startLease(slot, ttl)
}

// tick advances the clock and handles the leases that fired. Its work is bounded.
func (d *Deadlines) tick(mono time.Duration) (stall time.Duration) {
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
func (d *Deadlines) handleFired(slot uint32) {
	_, _, ttl := d.leases(slot)
	switch due := d.burialTime(slot, ttl); {
	case due > d.now():
		d.scheduleExpiry(slot, due)
	case d.role.judging:
		d.park(slot)
	default:
		d.scheduleCheck(slot, d.now()+d.recheckAfter(slot, ttl))
	}
}

// burialTime returns when the lease may be buried: when its deadline and margin have
// passed, 3T/4 since this node began to serve, and the grace of T/2 after the last
// stall or obstruction. A device also waits for a crowd that is still returning.
//
// However many stalls there were, the grace ends T/2 after the deadline, or T/2 after
// those 3T/4 if that is later. By then the judge could receive renewals for 3T/2 since the
// last one, or for 5T/4 since it began to serve. A holder renews every T/3 and tries again
// after T/4 at most, so a renewal has arrived by then, unless the judge never ran for T/4
// without a break.
func (d *Deadlines) burialTime(slot, ttl uint32) LeaseTime {
	if d.isPinged(slot) {
		return d.pingBurialTime(slot, ttl)
	}
	half := LeaseTime(ttl / 2)
	at := *d.deadline(slot) + margin(ttl)
	at = max(at, d.role.since+LeaseTime(ttl)*3/4)
	grace := min(d.pauses.graceFrom, at) + half
	return d.waitForCrowd(slot, max(at, grace))
}

// LeaseTime is a reading of one node's lease clock, in milliseconds. It is
// never sent, stored or compared between nodes.
type LeaseTime int64

// clock is the lease clock: a count of the time in which this process ran. Readings are
// whole milliseconds; fractions are carried over, so that none is lost.
type clock struct {
	now    LeaseTime     // at the last tick
	part   time.Duration // of a millisecond, not counted yet
	last   time.Duration // monotonic, of the last tick
	begun  bool
	onTime bool // the last tick

	rest      time.Duration // by how much the next tick comes later than usual, see Replica.Rest
	waryUntil time.Duration // monotonic; a tick was late, so Replica.Rest returns false until then
}

// limit returns the most by which the next tick advances the clock.
func (c *clock) limit() time.Duration { return TickCap + c.rest }

// tick advances the clock by the time since the last tick, at most its limit. If this tick
// was so late that it counts as a stall, tick returns by how much.
func (c *clock) tick(mono time.Duration) (stall time.Duration) {
	if !c.begun {
		c.begun, c.last, c.onTime = true, mono, true
		return 0
	}
	elapsed := max(0, mono-c.last)
	c.last += elapsed
	c.part += min(elapsed, c.limit())
	c.now += LeaseTime(c.part / time.Millisecond)
	c.part %= time.Millisecond
	c.onTime = elapsed <= c.limit()
	late := elapsed - TickEvery - c.rest
	if c.rest = 0; late >= waryAfter {
		c.waryUntil = mono + waryFor
	}
	if late >= StallAfter {
		return late
	}
	return 0
}

// read returns the clock at mono: the last tick and the time since, at most its limit.
func (c *clock) read(mono time.Duration) LeaseTime {
	if !c.begun {
		return c.now
	}
	since := min(max(0, mono-c.last), c.limit())
	return c.now + LeaseTime((c.part+since)/time.Millisecond)
}

// behind tells whether a tick is overdue. Until it comes, it is unknown how long the
// process did not run.
func (c *clock) behind(mono time.Duration) bool { return !c.begun || mono-c.last > c.limit() }

func margin(ttl uint32) LeaseTime { return LeaseTime(lease.MarginMS(ttl)) }
