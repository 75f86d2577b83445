package collector

import (
	"time"

	"github.com/rollcall/rollcall/registry/expiry"
)

// Evidence is what a collector can show of its sink's ability to commit renewals.
type Evidence struct {
	// Commits is true if a batch was committed after the last failure of any kind, with capacity
	// to spare. A new sink begins with it, and an idle one keeps it.
	Commits bool
	// Awaited is for how long the next commit has been due; 0 if no request waits.
	Awaited time.Duration
	// Oldest is the age of the oldest request, queued or in flight, without the time for which it chose to wait.
	Oldest time.Duration
}

// Evidence describes the present sink. It has one caller, who sees even a failure that ended
// between two calls.
func (c *Collector) Evidence() Evidence {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.attached
	e := Evidence{Commits: a.commits && !a.lapsed, Awaited: c.oldestInFlight()}
	a.lapsed = false
	now := time.Now()
	include := func(units ...*unit) {
		for _, u := range units {
			if u != nil {
				e.Oldest = max(e.Oldest, now.Sub(c.overdueSince(u, now)))
			}
		}
	}
	include(c.renewals.front, c.commands.front)
	if a.inFlight == 0 {
		e.Awaited = min(e.Oldest, time.Since(a.lastOutcome))
	}
	for _, f := range c.flights {
		if f.target == a {
			include(f.units...)
		}
	}
	return e
}

// CommitsQuickly reports whether the sink committed its last batch in less than expiry.StallAfter.
func (c *Collector) CommitsQuickly() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attached.commits && c.attached.lastTook < expiry.StallAfter
}

// noteOutcome records the outcome of a batch, or the refusal of a renewal.
func (c *Collector) noteOutcome(a *attachment, err error) {
	a.commits = err == nil && (a.commits || !c.cfg.shedsCommands(c.waiting))
	a.lapsed, a.lastOutcome = a.lapsed || err != nil, time.Now()
}

// oldestInFlight returns the age of the oldest batch in flight to the present sink, or 0.
func (c *Collector) oldestInFlight() time.Duration {
	for _, f := range c.flights {
		if f.target == c.attached {
			return time.Since(f.sent)
		}
	}
	return 0
}
