package incident

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// A watched service is a subject of its own, beside any service that runs under its name. Its members are watchers.
// Their checks follow the usual rules, but the end of a watcher says nothing of the service, and is no failure:
//
//	some watchers see it fail   a warning
//	all watchers see it fail    an outage after the grace period
//	no watcher reports          unknown: no outage begins, and an open one stays
//
// The loss of the last watcher is news all the same. If that has died, the incident of its machine says so; see
// unwatched.go. If it was stopped, the service gets a warning after the grace period.

// SourceWatched is the kind in the key of a watched service, and the Source of its PhaseLog.
const SourceWatched = "watched"

func watchedKey(ns, name string) key { return key{ns, SourceWatched, name} }

// isWatcher reports whether the lease belongs to a watched service.
func (l *Lease) isWatcher() bool {
	_, isWatched := catalog.CutWatched(l.Service)
	return isWatched && l.Kind.Serves(l.Service)
}

// reports is false for a lease that is absent, drained or held.
func (l *Lease) reports() bool { return l.State == Healthy || l.State == Critical }

// watchers is what a watched service knows of its watchers.
type watchers struct {
	reporting int
	heardAt   int64  // when the last of them was known to live; 0 while one reports
	diedWith  string // the id of the agent with which that one has died, or ""
}

// isUnwatched reports whether the subject is a watched service on which no watcher reports.
func (s *subject) isUnwatched() bool { return s.policy().watched && s.watchers.reporting == 0 }

// followWatcher applies the transition of a watcher.
func (s *subject) followWatcher(t *transition) {
	w := &s.watchers
	if t.before.reports() {
		w.reporting--
	}
	if t.after.reports() {
		w.reporting++
	}

	switch {
	case t.after.reports():
		s.regainWatcher(t.change.ID)
	case w.reporting == 0 && t.before.State != Absent:
		s.loseLastWatcher(t)
	}
}

func (s *subject) regainWatcher(id string) {
	s.engine.noteWatchedAgain(s)
	s.watchers.heardAt = 0
	s.watchers.diedWith = ""

	if s.engine.started {
		s.replaceInstance(id)
	}
}

// loseLastWatcher takes a change after which no watcher reports. A drain and a hold are no news.
func (s *subject) loseLastWatcher(t *transition) {
	c, w := &t.change, &s.watchers
	if t.before.reports() {
		w.heardAt = t.heardAt
	}

	switch {
	case t.after.State != Absent:
	case c.End >= Expired && c.Details.WithParent:
		s.engine.noteUnwatched(s, c.Details.Parent)
	case !s.engine.started:
	case c.retires():
		s.departure = departedForGood
	case t.before.reports() && !s.scalesToZero():
		s.noteStop(t)
	}
}

// requiredWatchers is required for a watched service without a minimum.
func (s *subject) requiredWatchers() int {
	r := s.record
	if r.outage.isOpen() || r.warning.hasFailures() && !s.isUnwatched() {
		return 1
	}
	return 0
}

// followWatcherStop warns when the last watcher has been stopped for the grace period. It returns its next time.
func (s *subject) followWatcherStop() (next int64) {
	r := s.record
	if !s.isUnwatched() || !s.isStopped() || r.stop.Warned {
		return never
	}
	if graceEnd := r.stop.At + s.graceMS(); s.isBefore(graceEnd) {
		return graceEnd
	}

	if r.isOnlyShortage() {
		r.since = s.wall(r.stop.At)
		r.warning.addShortage(s, r.stop.At)
	}
	if !r.warning.hasFailures() {
		s.listStop()
	}
	r.reveal()
	r.news.noteRestated()

	warned := *r.stop
	warned.Warned = true
	r.stop = &warned
	return never
}

// followUnwatchedPhase logs the time without a watcher. It reports whether the subject is in that phase, or retired
// from it.
func (s *subject) followUnwatchedPhase(d departure) bool {
	current := s.phase().Kind
	if !s.isUnwatched() {
		if current == PhaseUnwatched {
			s.endPhase(s.wallNow())
		}
		return false
	}

	switch isRetired := d == departedForGood || current == PhaseRetired; {
	case isRetired && !s.isExpected():
		if current != PhaseRetired {
			s.retire(s.newIdentity())
		}
	case current != PhaseUnwatched:
		since := s.now()
		if s.watchers.heardAt != 0 {
			since = s.watchers.heardAt
		}
		s.beginPhase(s.newIdentity(), Phase{Kind: PhaseUnwatched, From: s.wall(since)})
	}
	return true
}

// The expectation of a name belongs to the service that runs under it. Only if there is none does it belong to the
// watched one, so a watcher never makes up for an instance.

// placeExpectation moves the expectation of the subject's name if it belongs to the other service of that name.
func (s *subject) placeExpectation() {
	if s.kind != wire.SubjectService && s.kind != SourceWatched {
		return
	}

	watched := s.engine.subjects[watchedKey(s.ns, s.name)]
	if watched == nil {
		return
	}
	running := s.engine.subjects[key{s.ns, wire.SubjectService, s.name}]
	if running == nil {
		return
	}

	switch runs := running.members.makeup > ofJobs; {
	case runs && watched.isExpected():
		watched.passExpectation(running)
	case !runs && running.isExpected():
		running.passExpectation(watched)
		running.passRecord(watched)
	}
}

// replaceInstance lets a watcher succeed the last instance of a service if it has the same id. The file of its agent
// has changed then, or the agent was upgraded.
func (s *subject) replaceInstance(id string) {
	running := s.engine.subjects[key{s.ns, wire.SubjectService, s.name}]
	if running == nil || running.lacks.index(id) < 0 {
		return
	}
	if running.members.any() || running.checks.any() {
		return
	}

	running.members.makeup = ofNothing
	running.lacks = Lacks{}
	running.passRecord(s)
	s.placeExpectation()
}

func (s *subject) passExpectation(to *subject) {
	d := s.declaration
	s.undeclare()
	to.declare(d)

	s.touch()
	to.touch()
}

// passRecord lets a watched service continue the record of the subject, unless it has its own.
func (s *subject) passRecord(to *subject) {
	r := s.record
	if r == nil || to.record != nil {
		return
	}

	s.detach()
	r.watched = true
	r.warning.resume()
	to.attach(r)
	to.lacks = r.lacks.clone()

	s.engine.changes.add(r)
	s.touch()
	to.touch()
}
