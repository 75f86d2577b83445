package incident

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// maxDepartures limits the departures that a subject remembers.
const maxDepartures = 100

// required returns the count below which a subject is short. Tolerance does not cover the last instance.
func (s *subject) required() int {
	switch in := s.incident; {
	case in == nil || in.Memo.Count == 0:
		return s.minimum()
	case in.Memo.Finished, in.Hidden && in.Subject.Kind == wire.SubjectJob && s.minimum() == 0:
		return 0
	case in.Hidden:
		return max(s.minimum(), 1)
	}
	return s.wanted()
}

// checkShortage makes news of every new low that lasts for the grace, whatever caused it. Until the
// first one, a shortage has a hidden record, so that its beginning outlasts a failover.
func (e *Engine) checkShortage(s *subject) {
	count, required := s.count(), s.required()
	if s.incident == nil && count < required {
		e.begin(s, wire.IncidentMissing).Hidden = true
	}
	in := s.incident
	if in == nil {
		return
	}
	m, before := &in.Memo, in.Memo
	if in.Hidden && in.Wanted == 0 || s.minimum() > in.Wanted && in.Wanted > 0 { // it is new, or its minimum is
		m.Floor = required
	}
	if m.Floor = min(m.Floor, required); count >= m.Floor && m.Floor > 1 {
		m.LowSince = 0 // a rolling deploy is at full strength only for moments; a lone instance must stay
	}
	if level := min(count, required); count < m.Floor {
		e.awaitLow(s)
	} else if due := s.reachedAt(level) + settleMS; due <= e.now {
		m.Floor, m.LowSince = level, 0
	} else if m.LowSince != 0 || level > m.Floor {
		e.wake(s, due)
	}
	if m.LowSince != before.LowSince {
		e.changed[in.ID] = in
	} else if *m != before {
		e.postpone(s)
	}
}

func (e *Engine) awaitLow(s *subject) {
	in := s.incident
	m := &in.Memo
	wait := e.graceMS(s)
	if !in.Hidden && in.IsFlapping() { // twice as long each time, so that a slow crash loop falls quiet
		wait = max(wait, min(wait<<min(m.Lows, 10), flapHoldMS))
	}
	if m.LowSince == 0 {
		if m.LowSince = max(e.now, s.declaredAt); s.isOverdue {
			m.LowSince -= wait
		}
	}
	if due := m.LowSince + wait; due > e.now {
		e.wake(s, due)
		return
	}
	if in.Hidden && m.Count == 0 {
		e.forgetOldRounds(m)
		in.Since, m.Rounds, m.FailedAt = e.wall(m.LowSince), m.Rounds+1, e.now
	}
	m.Floor, m.LowSince, s.hasFallen = s.count(), 0, true
	if in.IsFlapping() {
		m.Lows++
	}
	for i := range in.Failures {
		if f := &in.Failures[i]; f.Untold && f.HealthySince == 0 {
			f.isNews, f.Untold = true, false
		}
	}
	e.reveal(in)
}

// reveal makes an incident of a hidden record.
func (e *Engine) reveal(in *Incident) {
	if e.changed[in.ID] = in; in.Hidden {
		in.Hidden = false
		for i := range in.Failures {
			in.Failures[i].isNews = in.Failures[i].BackAt == 0
		}
	}
}

// followDeparture remembers the instances whose drain or clean leave has left a subject below its
// minimum, so that their silences cover the shortage.
func (e *Engine) followDeparture(s *subject, c *Change, before, after Lease) {
	switch {
	case s.count() >= s.minimum():
		s.departed = nil
	case after.State == Healthy:
		s.departed = slices.DeleteFunc(s.departed, func(f Failure) bool { return f.ID == c.ID })
	case before.State == Healthy && after.State != Critical && c.End <= Left && len(s.departed) < maxDepartures:
		s.departed = append(s.departed, e.failureOf(c.ID, wire.IncidentMissing, before, &c.Details))
	}
}
