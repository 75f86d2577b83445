package incident

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// minPauseMS is by how much the wall clock must get ahead of the engine's clock for that to count as a pause.
	minPauseMS = 1000
	// maxPauses limits wallClock.pauses.
	maxPauses = 32
)

// wallClock converts the times of the engine's clock to Unix times.
//
// Cluster time stands still without a leader, so the offset between the two clocks rises with each such pause. A time
// from before a pause keeps its earlier offset. Or else a restart would move every recovery that is still being proved.
type wallClock struct {
	offset int64   // at present
	pauses []pause // oldest first
}

// pause says that the times up to until had another offset.
type pause struct{ until, offset int64 }

// set sets the offset for the times after last.
func (c *wallClock) set(offset, last int64) {
	if c.offset != 0 && offset-c.offset >= minPauseMS {
		c.pauses = append(c.pauses, pause{until: last, offset: c.offset})
		c.pauses = c.pauses[max(0, len(c.pauses)-maxPauses):]
	}

	// If the wall clock has stepped back, the later clock is believed.
	if offset < c.offset {
		c.pauses = slices.DeleteFunc(c.pauses, func(p pause) bool { return offset-p.offset < minPauseMS })
	}
	c.offset = offset
}

// present converts the present time, or a later one.
func (c *wallClock) present(now int64) wire.Time { return wire.Time(now + c.offset) }

// past converts the time of something that has happened.
func (c *wallClock) past(at int64) wire.Time {
	for _, p := range c.pauses {
		if at <= p.until {
			return wire.Time(at + p.offset)
		}
	}
	return c.present(at)
}

// setClock sets the offset of the wall clock. An open outage that a step back would put into the future steps back too,
// or else it would take no time.
func (e *Engine) setClock(offset int64) {
	step := e.clock.offset - offset
	e.clock.set(offset, e.now)
	if !e.started || step < minPauseMS {
		return
	}

	for _, s := range e.sortedSubjects(hasRecord) {
		if o := &s.record.outage; o.isOpen() && o.latest.Since > e.wallNow()+minPauseMS {
			o.latest.Since -= wire.Time(step)
			s.touch()
		}
	}
}

// wallNow returns the Unix time.
func (e *Engine) wallNow() wire.Time { return e.clock.present(e.now) }

// clockAt converts a Unix time to a time of the engine's clock.
func (e *Engine) clockAt(at wire.Time) int64 { return int64(at) - e.clock.offset }
