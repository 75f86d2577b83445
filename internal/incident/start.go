package incident

import "github.com/rollcall/rollcall/api/wire"

// This file has the rules for a failed start: an instance of a service dies, or uses up its grace, before it has ever
// been healthy. It has not added to the size of the service, so the size depends on the order of the deploy:
//
//	stop first:  web-1 of two stops, web-3 fails to start. The size is 2, and the service is short.
//	start first: web-3 fails to start beside two others. The size is 2, and nothing is missing.

// stopMemoryMS is how long after a stop began its successor may fail. It limits the drain and the start together.
const stopMemoryMS = 5 * 60_000

// stop is the latest clean stop in a service. It is not stored: a new leader learns it from the replay.
type stop struct {
	sizes        // before the stop, and when it began
	leftAt int64 // when its instance left, or else when it began to drain
}

func (p *stop) isRecent(now int64) bool { return p.all > 0 && now <= p.at+stopMemoryMS }

// settledSizes returns the sizes of a service at a time. They leave out young instances beside steady ones, because
// those may be the overlap of a deploy.
func (s *subject) settledSizes(l *Lease, at int64) sizes {
	sizeOf := func(g *group) int {
		if steady := g.steady.at(at); steady > 0 {
			return min(g.at(at), steady)
		}
		return g.at(at)
	}

	z := sizes{all: sizeOf(&s.healthy), at: at}
	if l.isServer() {
		z.servers = max(1, sizeOf(&s.servers))
	}
	return z
}

// noteStop remembers the size of a service before a clean stop. Call it before recount.
func (e *Engine) noteStop(s *subject, c *Change, t *transition) {
	if s.kind != wire.SubjectService || t.failed {
		return
	}
	drains := c.End == NotEnded && t.after.State == Idle

	switch was := t.before.State; {
	case c.succeeds(): // finished work needs no successor
		s.stop = stop{}
	case was == Idle && c.End != NotEnded && e.grantedAt(&t.before) <= s.stop.at:
		s.stop.leftAt = e.now
	case was == Healthy && (drains || c.End == Left && !s.finishes(c)):
		z := s.settledSizes(&t.before, e.now)
		if e.now <= s.stop.at+overlapMS { // several instances stop together
			z.all, z.servers = max(z.all, s.stop.all), max(z.servers, s.stop.servers)
		}
		if s.stop = (stop{}); z.all > 1 { // every incident wants one instance anyway
			s.stop = stop{z, e.now}
		}
	}
}

// sizesBeforeStart returns the size that a service has to regain if an instance has never become healthy.
func (e *Engine) sizesBeforeStart(s *subject, l *Lease, at int64) sizes {
	z, p := s.settledSizes(l, at), &s.stop

	// A server replaces no worker. The reverse cannot be told: rollcall run records a failed start without its address.
	mayReplace := !l.isServer() || p.servers > 0
	if mayReplace && p.isRecent(e.now) && e.grantedAt(l) <= p.leftAt+s.healthy.steadyMS {
		z.all, z.servers = max(z.all, p.all), max(z.servers, p.servers)
	}
	return z
}

// isStarting reports whether an instance of a service has been critical since its grant. An old lease does not count,
// because a replay may have missed its healthy time.
func (e *Engine) isStarting(s *subject, id string) bool {
	a := s.critical[id]
	return s.kind == wire.SubjectService && a != nil && a.sinceGrant && e.now <= e.grantedAt(&a.lease)+maxSteadyMS
}

// failsToStart reports whether a change is a failed start. Call it before followCheck.
func (e *Engine) failsToStart(s *subject, c *Change) bool {
	return (c.End == Failed || c.End == Expired) && !c.Details.WithParent && e.isStarting(s, c.ID)
}

// followStart notes the first instance that starts well after a failed start.
func (e *Engine) followStart(s *subject, c *Change, after Lease) {
	in := s.incident
	arrives := after.State == Healthy && (c.Before.State != Healthy || c.End != NotEnded) && after.GrantedAt >= in.LastFailure()
	if !in.Memo.StartFailed {
		return
	}

	// An instance that was only slow is older than its own failure.
	passesLate := after.State == Healthy && c.Before.State != Healthy && in.latestFailure().Cause == wire.IncidentCritical &&
		(c.Before.State == Critical || s.listsCritical(c.ID))

	if arrives || passesLate || c.succeeds() {
		in.Memo.StartFailed, in.Memo.StartedAt = false, e.now
	}
}

// CannotStart reports whether the latest failure is a failed start, and no instance has started since. If the service
// is large enough all the same, the incident ends after FlapHold without a failure. That outlasts the pauses between
// restarts, and nobody has to dismiss the incident of an abandoned deploy.
func (in *Incident) CannotStart() bool { return in.Memo.StartFailed && !in.IsOutage }
