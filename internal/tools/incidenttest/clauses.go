package incidenttest

import (
	"slices"

	"github.com/rollcall/rollcall/internal/incident"
)

// These are the oracle's clauses about steady instances. They count what the script did, in whole seconds.

const (
	// Calm is how long a subject must be well to end any outage.
	Calm = 5 * minute
	// Lapse is how long after its last failure a service that was deployed or scaled may be smaller than before.
	Lapse = 10 * minute
	// MaxPages is how often a crash loop may page.
	MaxPages = 5
)

func (t *thing) required() int { return max(t.minimum, 1) }

func (t *thing) steadyMS() int64 { return min(t.grace, 30*second) }

// lasting counts the instances that had been healthy for a time at a moment. Each is believed to live for a
// further afterlife.
func (t *thing) lasting(ms, at, afterlife int64) (n int) {
	for _, p := range t.procs {
		if slices.ContainsFunc(p.healthy, func(s span) bool { return s.from+ms <= at && (s.to == 0 || at < s.to+afterlife) }) {
			n++
		}
	}
	return n
}

// observeSteadiness notes whether a page is justified now, once per second. It is not while a thing has the steady
// instances that it requires. Trouble that has justified a page does so until the thing has been well for calm.
func (c *checker) observeSteadiness(t *thing) {
	if t.lasting(t.steadyMS(), c.Wall, 0) >= t.required() {
		t.steadyAt = c.Wall
	}

	last := len(t.outages) - 1
	down := last >= 0 && t.outages[last].to == 0 && c.Wall-t.outages[last].from >= t.grace-second
	if down || len(t.mishaps) >= 3 && c.Wall-t.steadyAt >= t.grace {
		t.inTrouble = true
	} else if t.lasting(Calm+DefaultTTL+second, c.Wall, 0) >= t.required() {
		t.inTrouble = false
	}
	if t.inTrouble {
		t.troubleAt = c.Wall
	}
}

// verdict is what the oracle remembers of a loop.
type verdict struct {
	mayBeSteadyAt int64 // when the cluster could last believe that the service had its steady instances
	mayBeSteadyMS int64 // for how long in a row
	pageDue       int64 // 0 unless the service keeps failing

	pages int // since the service was last well for calm
}

// judge checks what the pager of a loop has heard, once per second.
func (c *checker) judge(l *loop, news []Heard) {
	c.observeLoop(l)

	for _, h := range news {
		c.checkMessageIsTrue(l.thing, l.pager, h)
		if h.Wanted > l.size {
			c.fail(l.Subject, "%s has %d replicas, but %s", l.Name, l.size, h.Summary)
		}
		if h.Outcome != "" && l.mayBeSteadyAt < c.Wall-l.pager.delay {
			c.fail(l.Subject, "no instance was steady, but %s", h.Summary)
		}
		if h.Outcome == "" {
			l.pages++
		}
	}

	if l.pages > MaxPages {
		c.fail(l.Subject, "one series of failures has given %d pages", l.pages)
	}

	heard := l.pager.Heard
	if ringing := len(heard) > 0 && heard[len(heard)-1].Outcome == ""; !ringing && l.pageDue != 0 && c.Wall > l.pageDue {
		c.fail(l.Subject, "%s has lacked steady instances since %d s, and keeps failing, but has no open page", l.Name, (l.mayBeSteadyAt-Dawn)/second)
	}
}

func (c *checker) observeLoop(l *loop) {
	var afterlife int64
	unreported := 0 // failures
	if l.verb == "kill" {
		if afterlife = DefaultTTL; l.keepsID { // the first two takeovers of an id are restarts
			unreported = 2 * l.bad
		}
	}

	// A takeover that is no failure hands its time over.
	failsRarely := len(l.mishaps) <= unreported+l.bad || l.life+l.jitter+l.pause >= Calm/second
	handsOver := unreported > 0 && l.pause <= DefaultTTL/second && failsRarely
	if handsOver || l.lasting(l.steadyMS(), c.Wall+second, afterlife+2*second) >= l.required() {
		l.mayBeSteadyAt, l.mayBeSteadyMS, l.pageDue = c.Wall, l.mayBeSteadyMS+second, 0
	} else {
		l.mayBeSteadyMS = 0
	}
	if l.mayBeSteadyMS > Calm-l.steadyMS() {
		l.pages = 0
	}

	var failures []int64 // the times of those since the service may have been steady
	for _, m := range l.mishaps[min(unreported, len(l.mishaps)):] {
		if m.at > l.mayBeSteadyAt && !slices.Contains(failures, m.at) {
			failures = append(failures, m.at)
		}
	}
	if n := len(failures); n >= 3 && failures[n-1] == c.Wall && c.Wall > failures[0]+l.grace+afterlife && l.pageDue == 0 {
		l.pageDue = c.Wall + DefaultTTL + l.pager.delay
	}
}

// checkLapse checks the end of an incident whose service has not regained its size, which excuses its mishaps.
func (c *checker) checkLapse(t *thing, in *incident.Incident) {
	ended := int64(in.EndedAt)
	if t.minimum > 0 || len(c.healthyAt(t, ended))+len(c.healthyAt(t, ended-DefaultTTL)) == 0 || t.movedAt < int64(in.Since)-t.steadyMS()-DefaultTTL {
		c.fail(t.Subject, "%s, but it is declared, down or at rest", in.Summary())
	}

	for _, m := range t.mishaps {
		isRecent := ended-Lapse < m.seenAt && m.seenAt < ended
		if isRecent && !m.over && !c.gaps {
			c.fail(t.Subject, "%s, too soon after %+v", in.Summary(), m)
		}
		m.over = m.over || m.seenAt <= ended
	}
}
