package incident

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// subject is something that can have an incident. It exists only while there is something to remember.
type subject struct {
	key
	engine     *Engine
	kindPolicy policy // see subject.policy

	// What the leases show. None of this is stored: a new leader learns it from the replay.
	latest     latestLease
	members    members
	steadiness steadiness
	checks     checks
	deploys    deploys
	watchers   watchers
	lacks      Lacks
	departure  departure // since the last evaluation

	lastStopped *Member // see noteLastStopped

	// What people and other sources have stated.
	declaration declaration
	finding     *Found
	nodeWarning Finding // for the next record of a node; see Node.warning

	record   *record // nil without an incident
	previous pastIncident

	// The engine's bookkeeping.
	due         int64 // of its next timer; 0 for none
	isDirty     bool  // it is in agenda.dirty
	isPostponed bool  // it is in changes.postponed
	counted     usage // see capacity.account
	watches     key   // the service that its record follows; see followService
}

// latestLease is what a subject remembers of the lease that has changed last.
type latestLease struct {
	pinged, device bool
	lockName       string
}

// learn notes what a transition says about the kind and the name of the subject.
func (s *subject) learn(t *transition) {
	l := &t.after
	if l.State == Absent {
		l = &t.before
	}
	if l.State != Absent {
		s.latest.pinged = l.Pinged
		s.latest.device = l.isDevice()
	}

	if name := t.change.Details.LockName; s.kind == wire.SubjectLock && name != "" {
		s.latest.lockName = strings.Clone(LockNameOf(t.change.ID, name))
	}
}

// now returns the time of the engine's clock.
func (s *subject) now() int64 { return s.engine.now }

// wall converts the time of something that has happened from the engine's clock.
func (s *subject) wall(at int64) wire.Time { return s.engine.clock.past(at) }

func (s *subject) wallNow() wire.Time { return s.engine.wallNow() }

// step returns the stamp for what happens now.
func (s *subject) step() Step { return s.engine.progress.Step + 1 }

// forgetIfIdle deletes a subject about which nothing needs to be remembered. It returns its next time.
func (s *subject) forgetIfIdle() (next int64) {
	next = s.steadiness.forgetOldArrivals(s)
	if s.isInUse() {
		return next
	}

	if at := s.previous.mattersUntil() + 1; s.isBefore(at) {
		return min(next, at)
	}
	delete(s.engine.subjects, s.key)
	return never
}

// isInUse reports whether the subject has anything to remember besides its previous incident.
func (s *subject) isInUse() bool {
	switch {
	case s.record != nil, s.isDirty, s.checks.any(), s.watchers.reporting > 0, s.phase().Kind != "":
		return true
	case s.finding != nil: // it has ended, or else it would have a record
		return false
	case s.isExpected():
		return true
	}

	// Every change tells the state of a single id, but only the engine has the count of a group.
	return !s.policy().singleID && s.members.any()
}
