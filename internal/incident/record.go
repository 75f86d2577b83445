package incident

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// record is an incident as the engine works on it. stored.go converts it to and from an Incident.
type record struct {
	contents
	noted  contents // as they were when changes.note last looked
	ending ending   // zero while it is open
}

// contents is all that is stored of an open record. It is comparable, so that the engine can find every change. What it has
// behind a pointer is therefore replaced, and never changed.
type contents struct {
	id uint64
	identity
	cause string
	since wire.Time
	// hidden marks a record that is no incident to anybody: its failures are tolerated so far, or its shortage is
	// within the grace period or was dismissed.
	hidden bool

	failures failureList
	warning  warning
	outage   outage
	news     news
	requests requests
	stop     *stop // nil unless the last server was stopped

	unwatched     bool         // see subject.isUnwatched
	leftUnwatched *serviceList // of a machine

	adoptedID  uint64 // see Incident.AdoptedID
	counts     counts
	counted    counted
	lacks      *Lacks
	comeback   comeback
	serviceLog *serviceLog
	silences   *spanLog // nil until a silence has covered the subject
}

// identity says what a record is about.
type identity struct {
	ns        string
	subject   wire.Subject
	service   string
	finding   Finding
	device    bool
	lockName  string
	addressed bool
	watched   bool

	besideRunning bool // see subject.isBesideRunning; it stays, so that the end of an incident has the name of its beginning
}

// source returns the kind in the key of a finding or of a watched service, and "" for any other subject.
func (id *identity) source() string {
	if id.watched {
		return SourceWatched
	}
	return id.finding.Source
}

// subjectOfLeases returns the subject with the name that its leases have.
func (id *identity) subjectOfLeases() wire.Subject {
	if id.watched {
		return wire.Subject{Kind: wire.SubjectService, Name: catalog.WatchersOf(id.subject.Name)}
	}
	return id.subject
}

// counts is what the last evaluation has counted.
type counts struct {
	healthy, wanted int
	declared        bool // wanted is the minimum of an expectation
}

// ending says how an incident has ended.
type ending struct {
	outcome   string
	at        wire.Time
	step      Step
	clock     int64 // when the engine ended it, which at may precede
	dismissal *wire.Dismissal
}

// pastIncident is what a subject remembers of its previous incident.
type pastIncident struct {
	endedAt  int64 // 0 if there was none
	warning  warning
	backoff  backoff
	requests requests
	failures []Failure // see searchable
}

func (r *record) isOverflow() bool { return r.cause == wire.IncidentOverflow }

// isOnlyShortage reports whether the record only keeps a shortage that is no incident, so that its beginning outlasts
// a failover.
func (r *record) isOnlyShortage() bool { return r.hidden && !r.warning.hasFailures() }

// lastFailure returns the time of the latest listed failure, or else the beginning of the incident.
func (r *record) lastFailure() wire.Time { return lastFailure(r.failures.all(), r.since) }

// latestCause returns the cause of the latest listed failure, or else of the incident.
func (r *record) latestCause() string { return latestFailure(r.failures.all(), r.cause).Cause }

// minimumHasRisen reports whether the subject's minimum is higher than at its last evaluation.
func (s *subject) minimumHasRisen() bool { return s.record.counts.wanted < s.minimum() }

// refreshCounts brings the counts of the record up to date.
func (s *subject) refreshCounts() {
	s.record.counts = counts{healthy: s.count(), wanted: s.wanted(), declared: s.minimum() > 0}
	s.record.unwatched = s.isUnwatched()
}

// refreshIdentity copies the kind and the name of the subject to its record.
func (s *subject) refreshIdentity() {
	r := s.record
	r.device = s.isShownAsDevice()
	r.besideRunning = r.besideRunning || s.isBesideRunning()
	r.lockName = cmp.Or(s.declaredLockName(), s.latest.lockName, r.lockName)
}

// isShownAsDevice reports whether the subject of a record is known as an id with an owner. The rules go by its latest
// lease instead.
func (s *subject) isShownAsDevice() bool {
	if s.record.subject.Kind != wire.SubjectInstance || s.finding != nil {
		return false
	}
	if s.record.device || s.latest.device {
		return true
	}

	isDevice := s.engine.cfg.IsDevice
	return s.isExpected() && isDevice != nil && isDevice(s.ns, s.name)
}

// learnRole notes in which role a single id has failed.
func (id *identity) learnRole(l *loss) {
	id.service = l.Service
	if !l.lease.Pinged {
		return
	}

	id.addressed = id.addressed || l.lease.Addressed
	if id.subject.Kind == wire.SubjectInstance {
		id.subject.Kind = wire.SubjectJob
	}
}

// newIdentity returns the identity with which a record of the subject begins.
func (s *subject) newIdentity() identity {
	id := identity{ns: s.ns, subject: s.key.subject(), finding: s.nodeWarning, watched: s.kind == SourceWatched}

	switch machine := machineOf(s.name); {
	case s.kind == wire.SubjectInstance && machine != "":
		id.subject = wire.Subject{Kind: wire.SubjectMachine, Name: machine}
	case id.subject.Kind == wire.SubjectService:
		id.service = s.name
	case len(s.lacks.Absent) > 0:
		id.service = s.lacks.Absent[0].Service
	}
	return id
}

// open gives the subject a record. Flapping and the count of pages continue from its previous incident.
func (s *subject) open(cause string) *record {
	e := s.engine
	e.progress.LastID++

	r := &record{contents: contents{
		id:       e.progress.LastID,
		identity: s.newIdentity(),
		cause:    cause,
		since:    s.wallNow(),
		failures: newFailureList(nil),
		warning:  s.previous.nextWarning(s.now()),
		outage:   outage{backoff: s.previous.backoff},
		lacks:    new(s.lacks),
	}}
	s.attach(r)
	s.showFinding()
	e.changes.add(r)
	return r
}

// openHidden gives the subject a record that is no incident yet.
func (s *subject) openHidden(cause string) *record {
	r := s.open(cause)
	r.hidden = true
	return r
}

func (s *subject) attach(r *record) {
	s.record = r
	r.noted = r.contents

	s.engine.capacity.countListed(len(r.failures.all()))
	s.engine.capacity.account(s)
}

// beginWith dates the incident from its first failure.
func (r *record) beginWith(f *Failure, tolerated bool) {
	r.cause = f.Cause
	r.since = f.At
	r.hidden = tolerated
}

// reveal makes an incident of a hidden record.
func (r *record) reveal() {
	if !r.hidden {
		return
	}

	r.hidden = false
	for i, f := range r.failures.all() {
		f.isNews = f.BackAt == 0
		r.failures.set(i, f)
	}
}

// drop removes the record of the subject without a trace.
func (s *subject) drop() {
	s.engine.changes.drop(s.record)
	s.detach()
}

// detach undoes attach.
func (s *subject) detach() {
	e, r := s.engine, s.record
	s.record = nil

	e.serviceWatches.remove(s)
	e.capacity.countListed(-len(r.failures.all()))
	e.capacity.account(s)
}

// end ends the incident of the subject.
func (s *subject) end(outcome string) {
	s.endWith(ending{outcome: outcome, at: s.record.warning.endDate(s, outcome)})
}

// endWith ends the incident of the subject, with its outage and its warning. A hidden record leaves no trace.
func (s *subject) endWith(how ending) {
	r := s.record
	s.drop()
	if r.hidden {
		return
	}

	r.ending = how
	r.ending.step = s.step()
	r.ending.clock = s.now()
	r.warning.end(how.outcome)
	r.outage.end(s, how.outcome, how.at)
	r.lacks = &Lacks{Names: r.lacks.Names}
	r.comeback = comeback{}

	s.retireAfter(r)
	s.previous = r.past()
	s.engine.changes.add(r)
}

// past returns what is to be remembered of a record that has ended.
func (r *record) past() pastIncident {
	return pastIncident{
		endedAt:  r.ending.clock,
		warning:  r.warning,
		backoff:  r.outage.backoff,
		requests: r.requests,
		failures: searchable(r.failures.all()),
	}
}

// matters reports whether the previous incident can affect the next one.
func (p *pastIncident) matters() bool { return !p.warning.isCalm() }

// mattersUntil returns for how long it can, or 0.
func (p *pastIncident) mattersUntil() int64 {
	if !p.matters() {
		return 0
	}
	return p.endedAt + max(flapMemoryMS, relapseMS)
}

// lists reports whether an id has failed in the previous incident.
func (p *pastIncident) lists(id string) bool {
	return slices.ContainsFunc(p.failures, func(f Failure) bool { return f.ID == id })
}
