package expiry

import "time"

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
	onTime bool // the last tick came within its limit

	rest      time.Duration // by how much the next tick comes later than usual, see Tracker.Rest
	waryUntil time.Duration // monotonic; a tick was late, so Tracker.Rest returns false until then
}

// limit returns the most by which the next tick advances the clock.
func (c *clock) limit() time.Duration { return TickCap + c.rest }

// tick advances the clock by the time since the last tick, at most its limit. If this tick
// was so late that it counts as a stall, tick returns by how much.
func (c *clock) tick(mono time.Duration) (stall time.Duration) {
	if !c.begun {
		c.begun = true
		c.last = mono
		c.onTime = true
		return 0
	}

	elapsed := max(0, mono-c.last)
	c.last += elapsed
	c.part += min(elapsed, c.limit())
	c.now += LeaseTime(c.part / time.Millisecond)
	c.part %= time.Millisecond
	c.onTime = elapsed <= c.limit()

	late := elapsed - TickEvery - c.rest
	c.rest = 0
	if late >= waryAfter {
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

// behind reports whether a tick is overdue. Until it comes, it is unknown how long the
// process did not run.
func (c *clock) behind(mono time.Duration) bool { return !c.begun || mono-c.last > c.limit() }

// Clock reads the lease clock.
func (t *Tracker) Clock(mono time.Duration) LeaseTime { return t.clock.read(mono) }
