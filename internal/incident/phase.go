package incident

import (
	"github.com/rollcall/rollcall/api/wire"
)

// An incident says whom to tell, and can end while its subject is still down. A phase says how the time counts that
// no incident covers. No alert depends on one.
//
//	any --the minimum is 0--> min_0 --another minimum--> none
//	none --dismissal, quiet stop--> short --grace period--> outage
//	short, outage --the subject returns--> none
//	any --no watcher reports--> unwatched --a watcher reports--> none
//	any --nothing is left to wait for--> retired --it runs, or is declared--> none

const (
	// quietStopMS is how long the outage of a quiet stop lasts at most. Nobody can dismiss it, so the service is then
	// taken to be retired.
	quietStopMS = 24 * 60 * 60_000

	// jobRecheckMS is how soon the dismissed outage of a job ends after a pause or a retirement, which change no lease.
	jobRecheckMS = 30_000
)

// PhaseKind says how the time of a phase counts. The values are stored.
type PhaseKind string

// The kinds of phases.
const (
	PhaseShort   PhaseKind = "short"   // a shortage within its grace period; it becomes an outage, or is deleted
	PhaseOutage  PhaseKind = "outage"  // an outage without an open incident
	PhaseRetired PhaseKind = "retired" // nobody expects the subject to run
	PhaseMinZero PhaseKind = "min_0"   // the service is declared with a minimum of 0

	PhaseUnwatched PhaseKind = "unwatched" // no agent reports on the watched service
)

// Phase is a time in which a subject was down without an open incident, or did not have to run.
type Phase struct {
	Kind PhaseKind `json:"kind"`
	From wire.Time `json:"from"`
	To   wire.Time `json:"to,omitempty"` // 0 while it lasts

	// Incident is the dismissed incident that a shortage continues. It is 0 after a quiet stop.
	Incident uint64 `json:"incident,omitempty"`
	// Declared says that the subject had an expectation at the dismissal, or has got one after a quiet stop.
	Declared bool `json:"declared,omitempty"`
	// NeedsServer says that no instance without an address ends the shortage.
	NeedsServer bool `json:"needs_server,omitempty"`
	// A declared instance has the outage of its service to itself; see serviceLog. After a dismissal both have a phase.
	// That of the instance names the Service, and that of the service names the Instance.
	Service  string `json:"service,omitempty"`
	Instance string `json:"instance,omitempty"`

	Plan *plan `json:"plan,omitempty"` // nil unless a shortage began during a silence
}

func (p *Phase) isShortage() bool { return p.Kind == PhaseShort || p.Kind == PhaseOutage }

// departure is why a service may just have ceased to run.
type departure uint8

const (
	noDeparture departure = iota
	departedByStop
	departedByFinish
	departedForGood
)

// mayLoseLastInstance reports whether the end of a lease can leave a service, which may be nil, without an instance.
func (s *subject) mayLoseLastInstance(c *Change) bool {
	if c.End != Left || c.Before.Service == "" {
		return false
	}
	return s == nil || s.instances() <= 1
}

// noteDeparture notes the clean end of an instance of a service. It is a stop unless the instance says otherwise, or
// may be the member of a room.
func (s *subject) noteDeparture(t *transition) {
	c := &t.change
	leaves := c.End == Left && t.before.State != Absent && t.chargesEnd
	if !leaves || !s.engine.started || !s.policy().hasServers {
		return
	}

	s.noteLastStopped(c)
	s.departure = noDeparture // the last instance decides, and only its change has details
	switch d := &c.Details; {
	case c.retires():
		s.departure = departedForGood
	case c.succeeds():
		s.departure = departedByFinish
	case d.Exit != "":
	case t.before.isServer(), d.Parent == "", d.FromCatalog:
		s.departure = departedByStop
	}
}

// continueShortage begins the phase of a subject that is still short when somebody dismisses its incident. That is a
// retirement, unless an expectation, a failing check or a job's schedule remains.
func (s *subject) continueShortage() {
	r := s.record
	if s.isUnwatched() {
		s.departure = departedForGood
		return
	}
	if current := s.phase(); current.isShortage() || current.Kind == PhaseMinZero || r.finding.Warning {
		return
	}

	p := Phase{Incident: r.id, Declared: s.isExpected(), NeedsServer: s.hasLostServer()}
	switch r.outage.state(s) {
	case outageDown:
		p.Kind, p.From = PhaseOutage, r.outage.latest.Since
	case outagePending:
		p.Kind, p.From = PhaseShort, s.wall(r.outage.graceStart())
	default:
		return
	}

	if !s.isExpected() && !s.checks.any() && r.subject.Kind != wire.SubjectJob { // nothing is left to wait for
		s.retire(r.identity)
		return
	}

	p.Plan = s.planOfRecord(p.From)
	if r.standsInForService() && !s.engine.isServed(r.ns, r.service) {
		service := s.engine.subject(key{r.ns, wire.SubjectService, r.service})
		service.shareShortage(p, s.name)
		p.Service = r.service
	}
	s.beginPhase(r.identity, p)
}

// shareShortage gives a service the shortage of its declared instance.
func (s *subject) shareShortage(p Phase, instance string) {
	if s.phase().Kind == "" {
		p.From = s.wallNow() // the instance's incident has the time until now
		p.Instance = instance
		p.Declared = false
		s.beginPhase(s.newIdentity(), p)
	}
	s.touch()
}

// isServed reports whether a service has a healthy lease that is no job.
func (e *Engine) isServed(ns, service string) bool {
	s := e.subjects[key{ns, wire.SubjectService, service}]
	return s != nil && s.members.anyServes()
}

// followPhase ends and begins the phases of the subject. It returns its next time.
func (s *subject) followPhase() (next int64) {
	departure := s.departure
	s.departure = noDeparture

	if s.policy().takesMinimum && s.scalesToZero() {
		s.enterMinZero()
		return never
	}
	if next, applies := s.followUnwatchedPhase(departure); applies {
		return next
	}

	switch p := s.phase(); p.Kind {
	case PhaseShort, PhaseOutage:
		if departure == departedByFinish && !s.isExpected() && !p.NeedsServer { // however short the run was
			s.endPhase(s.wallNow())
			return never
		}
		return s.followShortagePhase(p)

	case PhaseRetired:
		if s.isNeededAgain() {
			s.endPhase(s.declaredAt())
		}
		return never

	case PhaseMinZero:
		s.endPhase(s.declaredAt())
		departure = departedForGood // unless it runs, or has another minimum
	}
	return s.followDeparture(departure)
}

func (s *subject) enterMinZero() {
	if s.phase().Kind != PhaseMinZero {
		s.beginPhase(s.newIdentity(), Phase{Kind: PhaseMinZero, From: s.declaration.expected.CreatedAt})
	}
}

// declaredAt returns the present time, or that of the subject's expectation if the engine has yet to catch up with it.
func (s *subject) declaredAt() wire.Time {
	return max(s.wallNow(), valueOf(s.declaration.expected).CreatedAt)
}

// isNeededAgain reports whether the retirement of the subject is over.
func (s *subject) isNeededAgain() bool {
	isDeclared := s.isExpected() && s.phaseLog().Subject.Kind != wire.SubjectJob // a paused job keeps its declaration
	return isDeclared || s.members.any() || s.checks.any()
}

// followDeparture begins the phase of a service that has ceased to run, and whose record has no outage for that.
func (s *subject) followDeparture(d departure) (next int64) {
	if s.members.any() || s.checks.any() || s.required() > 0 {
		return never
	}

	switch {
	case s.isStopped(): // its last server has left with the agent
		s.beginPhase(s.newIdentity(), Phase{Kind: PhaseRetired, From: s.wall(s.record.stop.At)})
	case d == departedForGood:
		s.retire(s.newIdentity())
	case d == departedByStop && s.record == nil:
		s.beginPhase(s.newIdentity(), Phase{Kind: PhaseShort, From: s.wallNow(), Plan: s.planOfStop()})
		return s.now() + s.graceMS()
	}
	return never
}

// followShortagePhase ends a shortage when the subject has returned, or is retired.
func (s *subject) followShortagePhase(p Phase) (next int64) {
	if since, returned := s.returnedSince(&p); returned {
		if s.isBefore(since + minUptimeMS) {
			return since + minUptimeMS
		}
		s.endPhase(s.wall(since))
		return never
	}

	if s.isExpected() && p.Incident == 0 && !p.Declared { // deleting the expectation will retire it
		p.Declared = true
		s.replacePhase(p)
	}

	next, awaited := s.isAwaited(&p)
	if !awaited {
		log := s.phaseLog()
		s.endPhase(s.wallNow())
		s.retire(log.identity())
		return never
	}

	if p.Kind == PhaseShort {
		if graceEnd := s.engine.clockAt(p.From) + s.outageGraceMS(); s.isBefore(graceEnd) {
			return min(next, graceEnd)
		}
		p.Kind = PhaseOutage
		s.replacePhase(p)
	}
	return next
}

// returnedSince reports whether the subject has what a shortage lacked, and since when.
func (s *subject) returnedSince(p *Phase) (since int64, returned bool) {
	m := &s.members
	if p.Instance != "" {
		return max(s.countChangedAt(), m.othersRoseAt), m.anyServes()
	}

	needed := max(s.minimum(), 1)
	needsServer := p.NeedsServer && s.countedOthers() < needed
	if s.count() < needed || needsServer && !s.hasServer() {
		return 0, false
	}

	since = max(s.reachedAt(needed), s.declaration.since) // a lower minimum ends it too
	if needsServer {
		since = max(since, m.servers.reachedAt(1))
	}
	return since, true
}

// isAwaited reports whether anything still says that the subject should run, and when to ask again.
func (s *subject) isAwaited(p *Phase) (next int64, awaited bool) {
	e := s.engine
	switch {
	case s.phaseLog().Subject.Kind == wire.SubjectJob && s.finding == nil:
		return s.now() + jobRecheckMS, e.cfg.AwaitsRun(s.ns, s.name)
	case s.isExpected() || s.checks.any():
		return never, true
	case p.Declared && s.isBefore(e.declarationsReadAt): // a deletion has no date, and may be later than the engine's clock
		return e.declarationsReadAt, true
	case p.Instance != "":
		shared := e.phases.current(key{s.ns, wire.SubjectInstance, p.Instance})
		return never, shared.isShortage()
	case p.Incident == 0 && !p.Declared:
		end := e.clockAt(p.From) + quietStopMS
		return end, s.isBefore(end)
	}
	return never, false
}

// retireAfter retires a subject whose record has ended without a recovery, if nothing is left of it.
func (s *subject) retireAfter(r *record) {
	switch r.ending.outcome {
	case wire.OutcomeWithdrawn, wire.OutcomeRetired, wire.OutcomePaused:
		if s.phase().Kind == "" && !s.members.any() {
			s.retire(r.identity)
		}
	}
}

// retire begins the retirement of a service, a machine or a job. Other subjects come and go all the time.
func (s *subject) retire(id identity) {
	switch id.subject.Kind {
	case wire.SubjectService, wire.SubjectMachine, wire.SubjectJob:
		if id.finding.Source == "" && !s.members.any() {
			s.beginPhase(id, Phase{Kind: PhaseRetired, From: s.wallNow()})
		}
	}
}
