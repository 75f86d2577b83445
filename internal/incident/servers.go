package incident

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// Rule 7: an instance without an address is batch work, and never stands in for a server. Unless it has a minimum, it
// also recovers by running again and exiting cleanly, which interrupts a crash loop.
//
// The rest of the rule needs no code here. Until its next run, failed batch work is short like any service, so rule 3
// pages after the grace period. A job has none (jobPolicy), so its failure pages at once.

// isServer reports whether the lease is a registered instance with an address.
func (l *Lease) isServer() bool {
	if !l.Addressed || l.Pinged {
		return false
	}
	return !l.isDevice() && l.Service != catalog.AgentService
}

// hasLostServer reports whether a server of the service has failed during its incident, or the last one was stopped.
func (s *subject) hasLostServer() bool {
	r := s.record
	if r == nil || !s.policy().hasServers {
		return false
	}
	return r.warning.hasLostServer() || r.stop != nil
}

// lacksServer reports whether the service has lost a server, and has none. Its other instances do not count then.
func (s *subject) lacksServer() bool { return !s.hasServer() && s.hasLostServer() }

// needsServerAfter reports whether steadiness also requires a healthy server, once a lease has failed.
func (s *subject) needsServerAfter(l *Lease) bool {
	return s.hasLostServer() || l.isServer() && s.policy().hasServers
}

// endsWork reports whether the clean leave of an instance is the end of its work, and no stop.
func (s *subject) endsWork(c *Change) bool {
	w := &s.previous.warning
	if s.record != nil {
		w = &s.record.warning
	}

	switch {
	case s.policy().watched:
		return false
	case w.hasLostServer() && !c.Before.Pinged: // no run does the work of a failed server
		return false
	case s.policy().hasServers: // an instance that serves an address, or that drains first, was stopped
		return !c.Before.Addressed && c.Before.State == Healthy
	}
	return !c.Before.Addressed || SubjectOf(c.ID, c.Before).Kind != wire.SubjectInstance
}

// completesBatch reports whether a change is a clean exit of batch work, which need not become steady.
func (s *subject) completesBatch(c *Change) bool {
	if s.minimum() > 0 || c.End != Left {
		return false
	}
	return s.endsWork(c) || c.completes() && s.count() == 0
}

// outcomeOfWork returns the outcome if a change shows that the subject has done its work, and needs no instance any
// more. Otherwise it returns "". finished is the number of failed containers that have succeeded since.
func (s *subject) outcomeOfWork(c *Change, after *Lease, finished int) string {
	switch {
	case s.hasMadeUpForFailures(c, finished) && c.retires():
		return wire.OutcomeRetired
	case s.hasMadeUpForFailures(c, finished):
		return wire.OutcomeFinished
	case s.isStopped() && !s.record.warning.hasFailures(): // no batch run does the work of a server
		return ""
	case !s.hasRunAgain(c, after):
		return ""
	case c.Before.Pinged:
		return endingOf(s.policy(), c.Details.Paused)
	}
	return wire.OutcomeFinished // a registration that leaves retires no job
}

// endingOf returns the outcome for a subject whose pinged lease has left cleanly.
func endingOf(p policy, paused bool) string {
	switch {
	case paused:
		return wire.OutcomePaused
	case p.judgedByRuns:
		return wire.OutcomeRetired
	}
	return wire.OutcomeFinished
}

// hasRunAgain reports whether a change is the clean exit with which batch work recovers. after is the lease that
// belongs to the subject.
func (s *subject) hasRunAgain(c *Change, after *Lease) bool {
	if c.End != Left || after.State != Absent {
		return false
	}
	if s.minimum() > 0 || !s.endsWork(c) {
		return false
	}

	// A drained instance must have been healthy since the failure.
	r := s.record
	drainedSince := c.Before.State == Idle && s.countChangedAt() > r.warning.lastFailedAt()
	if c.Before.State != Healthy && !drainedSince {
		return false
	}

	// Among several instances, an older one is only a replica of the failed run.
	isLaterRun := s.wanted() == 1 || s.count() == 0 && c.Before.GrantedAt >= r.lastFailure()
	return isLaterRun && !s.checks.anyFailedInIncident(s)
}
