package incident

import "github.com/rollcall/rollcall/api/wire"

// declaration is the expectation of a subject.
type declaration struct {
	expected *wire.Expectation // nil without one
	since    int64             // no shortage begins earlier
	overdue  bool              // a shortage at the next evaluation gets no grace
	fleet    string            // the service in which the declaration makes the id count as a device; see countAsDevice
}

// Expect declares an expectation, or replaces the one of its subject. For a machine or an instance,
// current is its lease. Its grace begins no earlier than CreatedAt; without that, and
// before Start, the grace is taken to be over.
func (e *Engine) Expect(x wire.Expectation, current Lease) {
	p := policyOf(x.Subject.Kind)
	switch {
	case p.judgedByRuns: // it is never short: each run that it misses is a failure
		x.Min, x.GraceMS = 0, 0
	case !p.takesMinimum:
		x.Min = 1
	}

	s := e.holderOfExpectation(x.NS, x.Subject)
	if s == nil {
		s = e.subject(keyOf(x.NS, x.Subject))
	}
	if p.statedHealth {
		s.setHealthy(current.State == Healthy)
	}

	d := s.declaration
	d.expected = &x
	d.since = e.clockAt(x.CreatedAt)
	d.overdue = x.CreatedAt == 0 && !e.started
	s.declare(d)

	if p.singleID {
		s.countAsDevice(&Change{NS: s.ns, ID: s.name, After: current}, nil)
	}
	s.touch()
}

// holderOfExpectation returns the subject that has the expectation of a name, or would have it. It may be nil.
func (e *Engine) holderOfExpectation(ns string, about wire.Subject) *subject {
	watched := e.subjects[watchedKey(ns, about.Name)]
	if about.Kind == wire.SubjectService && watched != nil && watched.isExpected() {
		return watched
	}
	return e.subjects[keyOf(ns, about)]
}

func (s *subject) declare(d declaration) {
	s.declaration = d
	if s.kind == wire.SubjectService {
		s.engine.censuses.attach(s)
	}
}

func (s *subject) undeclare() {
	s.declaration.expected = nil
	s.engine.censuses.detach(s)
}

// DeclaredUntil says that the calls of Expect and Withdraw show the expectations of a time, which may be ahead of the
// engine's clock.
func (e *Engine) DeclaredUntil(at wire.Time) { e.declarationsReadAt = e.clockAt(at) }

// Withdraw deletes an expectation.
func (e *Engine) Withdraw(ns string, about wire.Subject) {
	s := e.holderOfExpectation(ns, about)
	if s == nil {
		return
	}

	s.undeclare()
	s.countAsDevice(&Change{}, nil)

	if policyOf(about.Kind).judgedByRuns && s.record != nil && s.record.hidden {
		s.drop() // the job is retired, or else its next bad run is reported
	}
	s.touch()
}

// expectFinding expects a finding to be absent, so that its subject is short while it stands.
func (s *subject) expectFinding() { s.declaration.expected = &wire.Expectation{Min: 1} }

func (s *subject) isExpected() bool { return s.declaration.expected != nil }

// wasExpectedAt reports whether the present expectation is at least as old as a time.
func (s *subject) wasExpectedAt(at wire.Time) bool {
	return s.isExpected() && s.declaration.expected.CreatedAt <= at
}

// minimum returns the declared minimum, or 0.
func (s *subject) minimum() int {
	if !s.isExpected() {
		return 0
	}
	return s.declaration.expected.Min
}

// tolerance returns how many failures in a row are no incident.
func (s *subject) tolerance() int {
	if !s.isExpected() {
		return 0
	}
	return s.declaration.expected.Tolerate
}

func (s *subject) declaredLockName() string {
	if !s.isExpected() {
		return ""
	}
	return s.declaration.expected.LockName
}

func (s *subject) hasDeclaredGrace() bool {
	return s.isExpected() && s.declaration.expected.GraceMS > 0
}

// graceMS returns the grace period.
func (s *subject) graceMS() int64 {
	if s.hasDeclaredGrace() {
		return s.declaration.expected.GraceMS
	}
	return s.engine.cfg.Grace.Milliseconds()
}

// graceStart returns when the grace period begins for a shortage that is noticed now.
func (d *declaration) graceStart(now, graceMS int64) int64 {
	start := max(now, d.since)
	if d.overdue {
		return start - graceMS
	}
	return start
}

// evaluated gives later shortages their grace.
func (d *declaration) evaluated() { d.overdue = false }
