package incident

import "github.com/rollcall/rollcall/api/wire"

// A watched service and a service that runs can have one name. Their expectation belongs to the one that runs. Only if
// there is none does it belong to the watched one, so a watcher never makes up for an instance.

// namesake returns the other service with the name of the subject, or nil.
func (s *subject) namesake() *subject {
	switch s.kind {
	case wire.SubjectService:
		return s.engine.subjects[watchedKey(s.ns, s.name)]
	case SourceWatched:
		return s.engine.subjects[key{s.ns, wire.SubjectService, s.name}]
	}
	return nil
}

// runs reports whether the subject, which may be nil, has instances or misses them.
func (s *subject) runs() bool { return s != nil && s.members.makeup > ofJobs }

// isBesideRunning reports whether the subject is a watched service whose name alone means another service.
func (s *subject) isBesideRunning() bool { return s.kind == SourceWatched && s.namesake().runs() }

// placeExpectation moves the expectation of the subject's name if it belongs to the other service of that name.
func (s *subject) placeExpectation() {
	running, watched := s, s.namesake()
	if watched == nil {
		return
	}
	if s.kind == SourceWatched {
		running, watched = watched, running
	}

	switch {
	case running.runs() && watched.isExpected():
		watched.passExpectation(running)
	case !running.runs() && running.isExpected():
		running.passExpectation(watched)
		running.passRecord(watched)
	}
}

// succeedNamesake takes the arrival of a lease. If its id was the last member of the namesake, the file of its agent has
// changed, or the agent's release has. The subject then continues the record of the namesake.
func (s *subject) succeedNamesake(id string) {
	former := s.namesake()
	if former == nil || !s.engine.started || !former.hasEndedWith(id) {
		return
	}

	if former.kind == SourceWatched {
		former.forgetWatchers()
		former.departure = departedForGood
	}
	former.members.makeup = ofNothing
	former.lacks = Lacks{}
	former.passRecord(s)
	if former.record != nil { // the subject has its own, and nothing would ever end this one
		former.end(wire.OutcomeRetired)
	}
	former.touch()

	s.placeExpectation()
}

// hasEndedWith reports whether a service has no member left, and has lost the one with an id.
func (s *subject) hasEndedWith(id string) bool {
	if s.kind == SourceWatched {
		return s.isUnwatched() && s.watchers.lastID == id
	}
	return s.lacks.index(id) >= 0 && !s.members.any() && !s.checks.any()
}

func (s *subject) passExpectation(to *subject) {
	d := s.declaration
	s.undeclare()
	to.declare(d)

	s.touch()
	to.touch()
}

// passRecord lets the namesake continue the record of the subject, unless it has its own.
func (s *subject) passRecord(to *subject) {
	r := s.record
	if r == nil || to.record != nil {
		return
	}

	s.detach()
	r.watched = to.kind == SourceWatched
	r.besideRunning = false
	r.warning.resume()
	to.attach(r)
	to.lacks = r.lacks.clone()

	s.engine.changes.add(r)
	s.touch()
	to.touch()
}
