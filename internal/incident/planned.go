package incident

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/spans"
)

// An outage that begins during a silence is planned maintenance, for as long as silences cover it without a gap.
// A silence that is set during an outage excuses nothing. No alert depends on this.
//
// Silences are deleted when they end, so a record logs when they have covered its subject. The latest span ends with
// the present silence, and changes if that is extended or ended early. PlannedPart applies the rule to that log.

// wallJitterMS covers the small changes in the offset between the engine's clock and the wall clock. Without it, an
// outage that a script begins right after its silence may be dated before that.
const wallJitterMS = 100

// PlannedPart returns the beginning of one of the incident's outages that was planned maintenance. It may be empty.
func (in *Incident) PlannedPart(outage spans.Span) spans.Span {
	outage.To = min(outage.To, in.Silences.endOfSpanAt(outage.From))
	return outage
}

// endOfSpanAt returns the end of the span that contains a time. Without one, it returns that time.
func (l *spanLog) endOfSpanAt(at int64) int64 {
	for _, s := range l.Spans {
		if s.From <= at && at < s.To {
			return s.To
		}
	}
	return at
}

// plan says that a phase began as planned maintenance. It is replaced, and never changed.
type plan struct {
	Until wire.Time `json:"until"`
	// Absent has the instances whose silences also cover the phase.
	Absent []Member `json:"absent,omitempty"`
}

// PlannedPart returns the beginning of the phase that was planned maintenance. It may be empty.
func (p *Phase) PlannedPart() spans.Span {
	until := max(p.From, valueOf(p.Plan).Until)
	if p.To != 0 {
		until = min(until, p.To)
	}
	return spans.Span{From: int64(p.From), To: int64(until)}
}

// noteSilencesSet notes from when on a new list of silences is certain to have been in force. A new leader gets the
// present list for the time of its replay, which may be before some of them were set.
func (e *Engine) noteSilencesSet(list []wire.Silence) {
	if e.started {
		e.silencesSince = e.wallNow() - wallJitterMS
		return
	}

	for _, s := range list {
		e.silencesSince = max(e.silencesSince, s.CreatedAt, s.From)
	}
}

// followedEnd returns the new end of a silenced time, given the end of the silences that cover the subject now.
// lasts is false if that time was over before they began.
func (s *subject) followedEnd(end, silencedUntil wire.Time) (_ wire.Time, lasts bool) {
	e := s.engine
	if end < max(s.wallNow(), e.silencesSince) {
		return end, false
	}

	// A deletion has no date, and may be later than the engine's clock.
	readAt := e.clock.present(max(e.now, e.declarationsReadAt))
	return max(silencedUntil, min(end, readAt)), true
}

// logSilences brings the log of silences in the subject's record up to date. hadOutage says that an outage was open
// before this evaluation.
func (s *subject) logSilences(hadOutage bool) {
	e, r := s.engine, s.record
	if len(e.silences) == 0 && r.silences == nil {
		return
	}
	if !r.hasAvailability() || r.finding.Warning {
		return
	}

	log, until := valueOf(r.silences), s.silencedUntil(hadOutage)
	var last spans.Span
	if n := len(log.Spans); n > 0 {
		last = log.Spans[n-1]
	}

	end, lasts := s.followedEnd(wire.Time(last.To), until)
	switch {
	case lasts && int64(end) != last.To:
		log.Spans = slices.Clone(log.Spans)
		log.Spans[len(log.Spans)-1].To = int64(end)
	case lasts || !s.isSilent(until):
		return
	default:
		from := max(int64(e.silencesSince), last.To) // the coming outage may be dated back
		if hadOutage {
			from = max(from, int64(s.wallNow()))
		}
		log = log.with(spans.Span{From: from, To: int64(until)})
	}
	r.silences = &log
}

// silencedUntil returns until when the present silences cover the subject of a record.
func (s *subject) silencedUntil(hadOutage bool) wire.Time {
	until := s.engine.silences.ofSubject(&s.record.identity)
	if s.count() < s.required() {
		return max(until, s.absencesSilencedUntil(hadOutage))
	}
	return max(until, s.failuresSilencedUntil())
}

// absencesSilencedUntil returns until when silences cover all that the subject lacks. During an outage, other
// instances may be absent for the grace period, as in lacksOnlySilenced.
func (s *subject) absencesSilencedUntil(hadOutage bool) wire.Time {
	var covered earliestEnd
	absent := 0
	for _, a := range s.lacks.Absent {
		absent += a.instances()

		if until := s.engine.silences.ofMember(s.ns, a.Member); s.isSilent(until) {
			covered.add(until)
		} else if !hadOutage || !s.isBefore(a.Since+s.outageGraceMS()) {
			return 0
		}
	}

	if s.count()+absent < s.required() {
		return 0
	}
	return covered.until
}

// failuresSilencedUntil returns until when silences cover the failures of a subject that may be in a crash loop.
func (s *subject) failuresSilencedUntil() wire.Time {
	var covered earliestEnd
	for _, f := range s.record.failures.all() {
		if until := s.engine.silences.ofMember(s.ns, f.member()); s.isSilent(until) {
			covered.add(until)
		} else if f.BackAt == 0 {
			return 0
		}
	}
	return covered.until
}

// earliestEnd finds the first end among some silences. It is 0 without any.
type earliestEnd struct{ until wire.Time }

func (e *earliestEnd) add(until wire.Time) {
	if e.until == 0 || until < e.until {
		e.until = until
	}
}

// planOfRecord returns the plan for the phase that continues the subject's shortage, which began at a time. It is nil
// if that was not planned.
func (s *subject) planOfRecord(since wire.Time) *plan {
	log := valueOf(s.record.silences)
	p := &plan{Until: wire.Time(log.endOfSpanAt(int64(since)))}
	if p.Until == since {
		return nil
	}

	for _, a := range s.lacks.Absent {
		p.Absent = append(p.Absent, a.Member)
	}
	return p
}

// noteLastStopped remembers the instance that a change has stopped, for planOfStop.
func (s *subject) noteLastStopped(c *Change) {
	s.lastStopped = nil
	if len(s.engine.silences) > 0 {
		s.lastStopped = new(c.Details.Member(c.ID, c.Before.Service))
	}
}

// planOfStop returns the plan for the phase after a quiet stop, or nil.
func (s *subject) planOfStop() *plan {
	p := new(plan)
	if s.lastStopped != nil {
		p.Absent = []Member{*s.lastStopped}
	}

	p.Until = s.planSilencedUntil(p)
	if !s.isSilent(p.Until) || s.engine.silencesSince > s.wallNow() {
		return nil
	}
	return p
}

// planSilencedUntil is silencedUntil for a phase.
func (s *subject) planSilencedUntil(p *plan) wire.Time {
	ss := s.engine.silences
	ofSubject := ss.ofSubject(new(s.newIdentity()))

	var covered earliestEnd
	for _, m := range p.Absent {
		until := ss.ofMember(s.ns, m)
		if !s.isSilent(until) {
			return ofSubject
		}
		covered.add(until)
	}
	return max(ofSubject, covered.until)
}

// followPlan moves the end of the present phase's plan when its silence is extended, or ended early.
func (s *subject) followPlan() {
	p := s.phase()
	if p.Plan == nil {
		return
	}

	if until, _ := s.followedEnd(p.Plan.Until, s.planSilencedUntil(p.Plan)); until != p.Plan.Until {
		p.Plan = &plan{Until: until, Absent: p.Plan.Absent}
		s.replacePhase(p)
	}
}

// dependsOnSilences reports whether a change of the silences can matter to a subject.
func dependsOnSilences(s *subject) bool { return s.record != nil || s.phase().Plan != nil }
