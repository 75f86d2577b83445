package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// transition is a change as one subject sees it.
type transition struct {
	change Change // a copy, or else every change would be moved to the heap
	// before and after are zero if the lease did not, or does not, belong to the subject.
	before, after Lease
	// cause is the failure that the end of the lease is, or "".
	cause string
	// A change can concern both an id and its group, but each failure is charged to only one of them.
	chargesEnd, chargesCheck bool

	// The rest is set by subject.follow.
	crashed   bool  // see isCrash
	stopsLast bool  // see stopsLastServer
	heardAt   int64 // when the lease was last known to live
}

func (t *transition) wasHealthy() bool { return t.before.State == Healthy }

func (t *transition) isHealthy() bool { return t.after.State == Healthy }

// arrives reports whether the subject gains a healthy instance.
func (t *transition) arrives() bool { return t.isHealthy() && !t.wasHealthy() }

// Apply takes a change that happens at the engine's time.
func (e *Engine) Apply(c *Change) {
	e.locateChange(c)
	e.noteAgentStop(c)
	cause := e.causeOf(c)

	own := e.subjects[key{c.NS, wire.SubjectInstance, c.ID}]
	correctStates(c, own)
	e.countJob(c)

	// A lease leaves before it joins, so that it fills its own absence if it only changes its role in a service.
	left, joined := otherServiceOf(c.NS, &c.Before), otherServiceOf(c.NS, &c.After)
	if left != joined && left != (key{}) {
		e.subject(left).followOther(&transition{change: *c, before: c.Before})
	}
	e.charge(c, own, cause)
	if left != joined && joined != (key{}) {
		e.subject(joined).followOther(&transition{change: *c, after: c.After})
	}
}

// charge passes a change to the subject of its id, which may be nil, and to its service or lock. cause is the failure
// that the change is, or "".
func (e *Engine) charge(c *Change, own *subject, cause string) {
	from, wasMember := groupOf(c.NS, c.ID, c.Before)
	to, isMember := groupOf(c.NS, c.ID, c.After)

	// A failure is charged to the id itself if nobody can replace it, or if it is expected.
	expected := own != nil && own.isExpected()
	diesAlone := cause != "" && !wasMember
	isCriticalAlone := c.After.State == Critical && !isMember
	if own == nil && (diesAlone || isCriticalAlone) {
		own = e.subject(key{c.NS, wire.SubjectInstance, c.ID})
	}
	if own != nil {
		own.setHealthy(c.Before.State == Healthy) // it is new, or Expect was ahead of the changes
		own.follow(&transition{
			change: *c, before: c.Before, after: c.After, cause: cause,
			chargesEnd: expected || !wasMember, chargesCheck: expected || !isMember,
		})
	}

	// The lease may stay in its service or lock.
	if from == to && isMember {
		e.subject(from).follow(&transition{
			change: *c, before: c.Before, after: c.After, cause: cause,
			chargesEnd: !expected, chargesCheck: !expected,
		})
		return
	}

	// Otherwise it leaves one, and joins another.
	if wasMember {
		e.subject(from).follow(&transition{change: c.asDeparture(), before: c.Before, cause: cause, chargesEnd: !expected})
	}
	if isMember {
		e.subject(to).follow(&transition{change: *c, after: c.After, chargesCheck: !expected})
	}
}

// correctStates gives drained and held leases the states by which the rules go. own is the subject of the id, or nil.
func correctStates(c *Change, own *subject) {
	for _, l := range [...]*Lease{&c.Before, &c.After} {
		if l.State == Idle && l.Kind == lease.Contender { // it holds or waits all the same
			l.State = Healthy
		}
	}

	if own == nil {
		return
	}
	if c.Before.staysCritical && own.checks.has(c.ID) {
		c.Before.State = Critical
	}
	if c.After.staysCritical && own.listsCritical(c.ID) {
		c.After.State = Critical
	}
}

// lastHeard returns when the lease of a change was last known to live.
func (e *Engine) lastHeard(c *Change) int64 {
	d := &c.Details
	switch {
	case c.End != Expired:
		return e.now
	case d.WithParent:
		return cmp.Or(e.agentsHeard.get(c.NS, d.Parent), e.now)
	}

	heardAt := e.now - d.SilentMS
	if c.Before.Kind == lease.Machine {
		e.agentsHeard.put(c.NS, c.ID, heardAt, e.now)
	}
	return heardAt
}

// follow applies a transition to the subject.
func (s *subject) follow(t *transition) {
	c := &t.change
	s.raiseMakeup(ofRegistered)
	s.learn(t)
	t.crashed = isCrash(t)
	t.heardAt = s.engine.lastHeard(c)

	// The former size must be read before the failure alters the counts and their history.
	had := s.sizeAt(&t.before, t.heardAt)
	had.raise(s.checks.sizeBefore(c.ID))

	failedAt := s.steadiness.follow(s, t)
	s.deploys.follow(s, t)

	t.stopsLast = s.stopsLastServer(t)
	if s.chargesHost(c.ID) {
		s.engine.chargeHost(t)
	}

	// A crash that follows a failed check is the same failure.
	if t.crashed && t.chargesEnd && !s.checks.isCounted(c.ID) {
		s.steadiness.addFailure(s, failedAt)
	} else if s.completesBatch(c) {
		s.steadiness.forgetFailures()
	}

	if t.cause != "" && t.chargesEnd && s.engine.started {
		s.failByEnd(t, had)
	}
	if t.stopsLast {
		s.noteStop(t)
	}
	if s.policy().watched {
		s.followWatcher(t)
	}
	if t.before.State == Absent {
		s.succeedNamesake(c.ID)
	}
	s.noteDeparture(t)
	s.followCheck(t, had)
	s.followAbsence(t)

	if s.record != nil && s.engine.started {
		s.record.warning.followReturn(s, c, &t.after)
	}
	s.touch()
}
