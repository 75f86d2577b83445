package incident

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// FlapHold is how long the recovery of a flapping subject must last.
const FlapHold = 10 * time.Minute

const (
	// settleMS is how long the return of an id must last. A job that registers only to report its
	// next failure is not back.
	settleMS = 1000

	// A subject is flapping from its flapRounds-th failure, if each came within flapMemoryMS after
	// the one before, or after its recovery.
	flapRounds   = 3
	flapMemoryMS = 30 * 60_000
	flapHoldMS   = int64(FlapHold / time.Millisecond)
)

// count returns the number of healthy instances that wanted is compared with.
func (s *subject) count() int {
	if s.minimum() > 0 {
		return s.healthy.now + s.others
	}
	return s.healthy.now
}

// minimum returns the declared minimum, or 0.
func (s *subject) minimum() int {
	if s.expected == nil {
		return 0
	}
	return s.expected.Min
}

func (s *subject) tolerance() int {
	if s.expected == nil {
		return 0
	}
	return s.expected.Tolerate
}

// wanted returns with how many healthy instances the subject of an incident has recovered.
func (s *subject) wanted() int {
	if s.minimum() > 0 || s.kind != wire.SubjectService {
		return max(s.minimum(), 1)
	}
	return max(s.incident.Memo.Had, 1)
}

func (s *subject) hasEnough() bool { return s.count() >= s.wanted() }

// reachedAt returns since when count has been at least n, which it must be now.
func (s *subject) reachedAt(n int) int64 {
	if s.minimum() > 0 && s.others > 0 {
		return max(s.healthy.reachedAt(n-s.others), s.othersRoseAt)
	}
	return s.healthy.reachedAt(n)
}

func (s *subject) setHealthy(healthy bool, now int64) {
	switch {
	case healthy && s.healthy.now == 0:
		s.healthy.add(1, now)
	case !healthy && s.healthy.now > 0:
		s.healthy.add(-1, now)
	}
}

func (e *Engine) graceMS(s *subject) int64 {
	if s.expected != nil && s.expected.GraceMS > 0 {
		return s.expected.GraceMS
	}
	return e.cfg.Grace.Milliseconds()
}

// evaluate brings the incident of a subject up to date, and sets the subject's timer.
func (e *Engine) evaluate(s *subject) {
	if e.subjects[s.key] != s {
		return
	}
	e.checkShortage(s)
	if in := s.incident; in != nil {
		if in.Hidden && in.Memo.Count > s.tolerance() {
			in.Memo.Floor = min(in.Memo.Floor, s.count())
			e.reveal(in)
		}
		if healthy, wanted := s.count(), s.wanted(); in.Healthy != healthy || in.Wanted != wanted || in.Declared != (s.minimum() > 0) {
			in.Healthy, in.Wanted, in.Declared = healthy, wanted, s.minimum() > 0
			e.postpone(s)
		}
		e.confirmReturns(s)
		e.report(s)
		if outcome, at := e.nextEnd(s); outcome != "" && at <= e.now {
			e.end(s, outcome)
		} else if outcome != "" {
			e.wake(s, at)
		}
	}
	s.isOverdue = false
	e.forgetIfIdle(s)
}

// holdMS returns how long the return of an id must last.
func holdMS(in *Incident) int64 {
	if in.IsFlapping() {
		return flapHoldMS
	}
	return settleMS
}

// confirmReturns marks the ids that have been healthy for long enough as back.
func (e *Engine) confirmReturns(s *subject) {
	in := s.incident
	for i := range in.Failures {
		f := &in.Failures[i]
		if f.BackAt != 0 || f.HealthySince == 0 {
			continue
		}
		if due := f.HealthySince + holdMS(in); due > e.now {
			e.wake(s, due)
			continue
		}
		if f.BackAt, e.changed[in.ID] = e.wall(f.HealthySince), in; f.Reported != 0 {
			f.Returned = e.step()
		}
	}
}

// nextEnd returns how and when an incident ends unless something else happens, or "".
func (e *Engine) nextEnd(s *subject) (outcome string, at int64) {
	in := s.incident
	m := &in.Memo
	switch {
	case in.Cause == wire.IncidentOverflow:
		return "", 0
	case m.Count == 0 && s.minimum() == 0:
		return wire.OutcomeWithdrawn, e.now
	case m.Finished && len(s.critical) > 0:
		return "", 0
	case m.Finished && m.Paused:
		return wire.OutcomePaused, m.FailedAt + settleMS
	case m.Finished && in.Subject.Kind == wire.SubjectJob:
		return wire.OutcomeRetired, m.FailedAt + settleMS
	case m.Finished:
		return wire.OutcomeFinished, m.FailedAt + holdMS(in)
	case !s.hasEnough():
		return "", 0
	}
	since, hold := s.reachedAt(s.wanted()), holdMS(in)
	switch {
	case in.Hidden && m.Count == 0:
		return wire.OutcomeRecovered, since + settleMS
	case in.Hidden && in.Subject.Kind != wire.SubjectJob:
		hold = flapHoldMS // so that the failures of a crash loop add up
	}
	at = max(since, m.FailedAt) + hold
	if !allHealthy(in) { // others stand in for the failed ones
		at = max(at, since+e.graceMS(s), m.GhostsEnd)
	}
	if at <= e.now && e.hasCriticalFailure(s) {
		return "", 0
	}
	return wire.OutcomeRecovered, at
}

// allHealthy reports whether every id that failed is known to be healthy again.
func allHealthy(in *Incident) bool {
	for i := range in.Failures {
		if f := &in.Failures[i]; f.BackAt == 0 && f.HealthySince == 0 {
			return false
		}
	}
	return in.Unlisted == 0
}

// hasCriticalFailure reports whether a check that failed during the incident is still critical.
func (e *Engine) hasCriticalFailure(s *subject) bool {
	for id, a := range s.critical {
		if s.incident.Memo.Began <= a.due && a.due <= e.now || s.listsCritical(id) {
			return true
		}
	}
	return false
}

// forgetOldRounds ends a series of failures after a quiet time.
func (e *Engine) forgetOldRounds(m *memo) {
	if e.now-m.FailedAt > flapMemoryMS {
		m.Rounds, m.Worst, m.Lows = 0, 0, 0
	}
}

// begin opens a record for a subject.
func (e *Engine) begin(s *subject, cause string) *Incident {
	e.progress.LastID++
	in := &Incident{ID: e.progress.LastID, NS: s.ns, Subject: wire.Subject{Kind: s.kind, Name: s.name}, Cause: cause, Since: e.wall(e.now)}
	in.Memo = memo{Began: e.now, FailedAt: s.previous.FailedAt, Rounds: s.previous.Rounds, SeriesAt: s.previous.SeriesAt, Undeclared: s.expected == nil}
	e.forgetOldRounds(&in.Memo)
	if machine := machineOf(s.name); s.kind == wire.SubjectInstance && machine != "" {
		in.Subject = wire.Subject{Kind: wire.SubjectMachine, Name: machine}
	} else if s.kind == wire.SubjectService {
		in.Service = s.name
	} else if len(s.departed) > 0 {
		in.Service = s.departed[0].Service
	}
	e.attach(s, in)
	e.changed[in.ID] = in
	return in
}

func (e *Engine) attach(s *subject, in *Incident) {
	s.incident = in
	s.index()
	e.allListed += len(in.Failures)
	e.countOpen(in, 1)
}

func (e *Engine) countOpen(in *Incident, delta int) {
	if !in.Memo.Undeclared {
		return
	}
	if e.allOpen, e.open[in.NS] = e.allOpen+delta, e.open[in.NS]+delta; e.open[in.NS] == 0 {
		delete(e.open, in.NS)
	}
}

// hasCapacity reports whether an undeclared subject may open an incident.
func (e *Engine) hasCapacity(ns string) bool {
	return e.open[ns] < e.cfg.MaxOpenPer && (e.allOpen < e.cfg.MaxOpen || e.open[ns] < ReservedOpen && e.allOpen < 2*e.cfg.MaxOpen)
}

// drop removes the record of a subject without a trace.
func (e *Engine) drop(s *subject) {
	e.changed[s.incident.ID] = nil
	e.allListed -= len(s.incident.Failures)
	e.countOpen(s.incident, -1)
	s.incident, s.listed, s.hasNews = nil, nil, false
}

// end ends the record of a subject. A hidden one leaves no trace.
func (e *Engine) end(s *subject, outcome string) {
	in, since := s.incident, s.reachedAt(s.wanted())
	e.drop(s)
	if in.Hidden {
		return
	}
	in.Outcome, in.EndedAt, in.Ended, in.Memo.FailedAt = outcome, e.wall(e.now), e.step(), e.now
	if outcome == wire.OutcomeRecovered { // the outage was over when the evidence began
		in.EndedAt = max(min(in.EndedAt, e.wall(since)), in.LastFailure())
	} else {
		in.Memo.Had = 0
	}
	s.previous, s.previousFailures, e.changed[in.ID] = in.Memo, in.Failures, in
}

// forgetIfIdle deletes a subject about which nothing needs to be remembered.
func (e *Engine) forgetIfIdle(s *subject) {
	switch {
	case s.incident != nil || s.expected != nil || len(s.critical) > 0 || s.isDirty:
	case s.kind != wire.SubjectInstance && s.healthy.now+s.others > 0:
	case s.previous.Rounds > 0 && e.now <= s.previous.FailedAt+flapMemoryMS:
		e.wake(s, s.previous.FailedAt+flapMemoryMS+1)
	default:
		delete(e.subjects, s.key)
	}
}
