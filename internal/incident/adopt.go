package incident

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/thing"
	"github.com/rollcall/rollcall/registry"
)

// SubjectOf returns the subject that the failures of a lease are charged to, unless its id is expected.
func SubjectOf(id string, l Lease) wire.Subject {
	if k, member := groupOf("", id, l); member {
		return wire.Subject{Kind: k.kind, Name: k.name}
	}
	switch machine := machineOf(id); {
	case machine != "":
		return wire.Subject{Kind: wire.SubjectMachine, Name: machine}
	case l.Pinged:
		return wire.Subject{Kind: wire.SubjectJob, Name: id}
	}
	return wire.Subject{Kind: wire.SubjectInstance, Name: id}
}

// FromWire returns the record of an open incident, without an ID and without stamps. It ends by evidence
// even if its cause is an expectation that the engine does not know.
func FromWire(w *wire.Incident) *Incident {
	in := &Incident{NS: w.NS, Subject: w.Subject, Service: w.Service, Cause: w.Cause, Since: w.Since, Healthy: w.Healthy, Wanted: w.Wanted, Unlisted: w.Unlisted}
	if in.Memo.Count, in.Memo.Rounds = max(1, len(w.Failures)), 1; w.Flapping {
		in.Memo.Rounds = flapRounds
	}

	if w.Thing != nil { // an older node has none
		in.Device = w.Thing.Kind == thing.Device
		if w.Thing.Kind == thing.Lock && w.Thing.Name != w.Subject.Name {
			in.LockName = w.Thing.Name
		}
	}

	for _, f := range w.Failures {
		failure := Failure{Failure: f, Died: f.Cause == wire.IncidentDied, WasCritical: f.Cause == wire.IncidentCritical}
		failure.Expired = w.Thing != nil && w.Thing.State == thing.Late
		if w.Subject.Kind == wire.SubjectLock {
			failure.Lock = cmp.Or(in.LockName, registry.LockName(f.ID))
		}
		in.Failures = append(in.Failures, failure)
	}
	return in
}

// Adopt adds an open incident that the engine did not find itself, unless its subject has one. Call it
// after the replay and Expect, and before Start. The subject needs as many healthy instances as it has now and
// lacking more, but at most in.Wanted if that is set. Failures without a stamp are news.
func (e *Engine) Adopt(in *Incident, lacking int) {
	s := e.subject(keyOf(in.NS, in.Subject))
	if s.incident != nil {
		return
	}
	in, s.movedAt = in.Clone(), 0 // the replay may have taken a repair for a deploy
	m := &in.Memo
	if m.Floor, m.FailedAt, m.Had, m.Worst = s.count(), e.now, s.healthy.now+lacking, lacking; in.Wanted > 0 {
		m.Had = min(m.Had, in.Wanted)
	}
	for i := range in.Failures {
		in.Failures[i].isNews = in.Failures[i].Reported == 0
		in.Lacks.push(in.Failures[i].member(), e.now)
	}
	in.Healthy, in.Declared = s.count(), s.minimum() > 0
	in.Wanted = cmp.Or(s.minimum(), in.Wanted)
	in.inferOutage()
	e.attach(s, in)
	e.changed[in.ID] = in
}

// Reconcile is for an engine that has missed changes. After Start it compares the ids that the open
// incidents are about with their current leases.
func (e *Engine) Reconcile(current func(ns, id string) Lease) {
	for _, s := range e.sortedSubjects(func(s *subject) bool { return s.incident != nil }) {
		ids := []string{LeaseID(s.incident.Subject)}
		for id := range s.listed {
			ids = append(ids, id)
		}
		for _, id := range slices.DeleteFunc(ids, func(id string) bool { return id == "" }) {
			l := current(s.ns, id)
			if s.kind == wire.SubjectInstance {
				e.setHealthy(s, l.State == Healthy)
			} else if k, _ := groupOf(s.ns, id, l); k != s.key {
				l = Lease{}
			}
			e.followReturn(s, &Change{ID: id}, l)
		}
		e.touch(s)
	}
}
