package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// SubjectOf returns the subject that the failures of a lease are charged to, unless its id is expected.
func SubjectOf(id string, l Lease) wire.Subject {
	if k, member := groupOf("", id, l); member {
		return k.subject()
	}
	switch {
	case l.Kind == lease.Machine:
		return wire.Subject{Kind: wire.SubjectMachine, Name: machineOf(id)}
	case l.Pinged:
		return wire.Subject{Kind: wire.SubjectJob, Name: id}
	}
	return wire.Subject{Kind: wire.SubjectInstance, Name: id}
}

// MarksOf returns the marks of a lease that the API shows.
func MarksOf(l *wire.Lease) lease.Marks {
	spec := lease.Spec{Address: l.Address, Port: uint16(l.Port), Owner: l.Owner, Pinged: l.Pinged, Contends: l.Contends}
	return spec.Marks(l.ID)
}

// KindOfWire returns the kind of a lease that the API shows.
func KindOfWire(l *wire.Lease) lease.Kind { return lease.KindOf(l.ID, l.Service, MarksOf(l)) }

// FromWire returns the record of an open incident, without an ID and without stamps. It ends by evidence
// even if its cause is an expectation that the engine does not know.
func FromWire(w *wire.Incident) *Incident {
	in := &Incident{NS: w.NS, Subject: w.Subject, Service: w.Service, Cause: w.Cause, Since: w.Since, Healthy: w.Healthy, Wanted: w.Wanted, Unlisted: w.Unlisted}
	in.Memo = memo{Count: max(1, len(w.Failures)), Rounds: 1}
	if w.Flapping {
		in.Memo.Rounds = flapRounds
	}

	about := valueOf(w.Thing)
	in.Device = about.Kind == thing.Device
	in.Watched = about.Watched
	in.Addressed = about.Kind == thing.Instance && w.Subject.Kind == wire.SubjectJob
	if about.Kind == thing.Lock && about.Name != w.Subject.Name {
		in.LockName = about.Name
	}

	for _, f := range w.Failures {
		failure := Failure{Failure: f, Died: f.Cause == wire.IncidentDied, WasCritical: f.Cause == wire.IncidentCritical}
		failure.Expired = about.State == thing.Late
		if w.Subject.Kind == wire.SubjectLock {
			failure.Lock = cmp.Or(in.LockName, lock.Name(f.ID))
		}
		in.Failures = append(in.Failures, failure)
	}

	if w.IsStop() {
		in.AdoptedID = w.ID
		in.Memo.Count = 0
		in.Stop = &stop{Server: in.Failures[0], WithAgent: w.Severity == wire.SeverityWarning}
	}
	return in
}

// Adopt adds an open incident that the engine did not find itself, unless its subject has one. Call it
// after the replay and Expect. The subject needs as many healthy instances as it has now and lacking more, but at
// most in.Wanted if that is set. Failures without a stamp are news. After Start, the engine chooses the ID.
func (e *Engine) Adopt(in *Incident, lacking int) {
	s := e.subject(in.key())
	if s.record != nil {
		return
	}
	s.deploys = deploys{} // the replay may have taken a repair for a deploy

	had := s.instances() + lacking
	if in.Wanted > 0 {
		had = min(had, in.Wanted)
	}

	// The incident gets what it would have stored if it had been this engine's.
	in = in.Clone()
	if e.started {
		e.progress.LastID++
		in.ID = e.progress.LastID
	}
	in.Memo.Had = had
	in.Memo.Worst = lacking
	in.Memo.Floor = s.count()
	in.Memo.FailedAt = e.now
	in.Healthy = s.count()
	in.Wanted = cmp.Or(s.minimum(), in.Wanted)
	in.Declared = s.minimum() > 0
	in.inferOutage()

	for i := range in.Failures {
		f := &in.Failures[i]
		f.isNews = f.Reported == 0
		in.Lacks.push(f.member(), e.now)
	}

	s.attach(recordOf(in))
	e.changes.add(s.record)
	s.touch()
}

// Reconcile is for an engine that has missed changes. After Start it compares the ids that the open
// incidents are about with their current leases.
func (e *Engine) Reconcile(current func(ns, id string) Lease) {
	for _, s := range e.sortedSubjects(hasRecord) {
		if id := LeaseID(s.record.subject); id != "" {
			s.reconcile(id, current(s.ns, id))
		}
		for _, f := range s.record.failures.all() {
			s.reconcile(f.ID, current(s.ns, f.ID))
		}
		s.touch()
	}
}

func (s *subject) reconcile(id string, l Lease) {
	if s.policy().singleID {
		s.setHealthy(l.State == Healthy)
	} else if group, _ := groupOf(s.ns, id, l); group != s.key {
		l = Lease{}
	}
	s.record.warning.followReturn(s, &Change{ID: id}, &l)
}
