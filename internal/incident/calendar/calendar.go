// Package calendar says which silences are in force, and tells an engine when a planned one begins.
package calendar

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/job"
)

// jitter is by how many milliseconds the wall clock may go back without taking a window back. The time
// of an event can be slightly behind an engine's.
const jitter = 5000

// Begun returns, of the windows that have begun, the one that ends last for each namespace, match and name.
// One that spares the cluster cannot stand in for one that does not, so both are returned.
func Begun(windows []wire.Silence, now wire.Time) []wire.Silence {
	type scope struct {
		ns, match, name string
		sparesCluster   bool
	}

	list, index := []wire.Silence{}, map[scope]int{}
	for _, w := range windows {
		key := scope{w.NS, w.Match, w.Name, w.SparesCluster}
		switch i, seen := index[key]; {
		case w.From > now:
		case !seen:
			index[key], list = len(list), append(list, w)
		case w.Until > list[i].Until:
			list[i] = w
		}
	}
	return list
}

// Calendar keeps the silences of one engine current. The zero value has none.
type Calendar struct {
	declared   []wire.Silence
	windows    map[wire.Silence]wire.Silence // by recurring silence, so that a schedule is evaluated once per window
	at         wire.Time                     // for which the engine has its silences
	next       wire.Time                     // when they change; 0 for never
	switchedAt int64
}

// Set replaces the silences of an engine whose wall time is now.
func (c *Calendar) Set(e *incident.Engine, declared []wire.Silence, now wire.Time) {
	known := c.windows
	if now < c.at-jitter {
		known, c.at = nil, now
	}
	c.declared, c.windows, c.at, c.next = declared, map[wire.Silence]wire.Silence{}, max(now, c.at), 0
	list := make([]wire.Silence, len(declared))
	for i, s := range declared {
		w, change := s, s.From
		if s.Schedule != "" {
			if w = known[s]; w.Until <= c.at {
				w = job.Window(s, c.at)
			}
			if c.windows[s], change = w, w.From; w.From <= c.at {
				change = w.Until
			}
		}
		if list[i] = w; change > c.at && (c.next == 0 || change < c.next) {
			c.next = change
		}
	}
	e.SetSilences(Begun(list, c.at))
}

// Advance is Engine.Advance, and changes the silences on the way. Each change comes a millisecond early, so
// that the engine knows the next window when the last one ends.
func (c *Calendar) Advance(e *incident.Engine, now int64, wall wire.Time, limit int) (arrived bool) {
	offset := int64(wall) - now
	if present := wire.Time(e.Now() + offset); present < c.at-jitter {
		c.Set(e, c.declared, present)
	}
	for c.next != 0 && c.next <= wall {
		before := max(int64(c.next)-1-offset, e.Now()) // the wall clock may have skipped the change
		if before > e.Now() && !e.Advance(before, wire.Time(before+offset), limit) {
			return false
		}
		c.Set(e, c.declared, max(c.next, wire.Time(before+offset)))
		c.switchedAt = before
	}
	return e.Advance(now, wall, limit)
}

// SwitchedAt returns the engine's time when a window last began or ended, or 0.
func (c *Calendar) SwitchedAt() int64 { return c.switchedAt }
