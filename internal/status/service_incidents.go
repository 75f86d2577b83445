package status

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// showService returns a service as snapshots show it: with its incidents, which say what is wrong.
func (n *roster) showService(name string, incidents []*incident.Incident) (_ *service, listed bool) {
	s := n.services[name]
	hasOpen := len(incidents) > 0 && incidents[0].IsOpen()
	shortage := n.replay.shortages[core.Identity{NS: n.name, ID: name}]

	if s == nil {
		s = n.declaredService(name, hasOpen || shortage != nil)
	}
	switch {
	case s == nil && !hasOpen:
		return nil, false
	case s == nil: // nothing else is known of it
		s = &service{name: name, born: int64(incidents[0].Since)}
	case s.draft && live(s.counts) == 0:
		n.readExit(s)
	}
	s.draft = false

	if n.awaitsIncident(s) && !hasOpen {
		incidents = slices.Concat([]*incident.Incident{s.awaitedIncident()}, incidents)
	}
	isCalm := shortage == nil && !s.inTrouble() && !s.hasDiedOut()
	if isCalm && len(incidents) == 0 {
		return s, true
	}

	shown := s.with(incidents, n.replay.wall)
	if shortage != nil && !shown.inTrouble() {
		shown.noteShortage(sinceShortageBegan(n.replay.incidents, shortage))
	}

	n.replay.work += (len(incidents) + len(shown.ailing)) / cheapPerThing
	return shown, true
}

// readExit notes in a draft without instances whether the last one has finished its work.
func (n *roster) readExit(s *service) {
	var end lease.EndRecord
	var kept bool
	n.replay.read(func(r *registry.Replica) { end, kept = r.History().EndRecordOf(s.lastEnded) })

	if spec, _ := end.Spec(); kept && !end.Died() {
		s.finished = catalog.Exit(spec.MetaValue(catalog.MetaExit)).IsSuccess()
	}
}

// awaitsIncident reports whether the last death of a service must not pass for a stop although it has no incident: the
// leader has yet to evaluate it, or the namespace was full and no instance is left.
func (n *roster) awaitsIncident(s *service) bool {
	if s.past == nil || len(s.deaths) == 0 {
		return false
	}
	if n.isUnevaluated(key{thing.Service, s.name}, s.lastDeath.revision) {
		return true
	}
	return live(s.counts) == 0 && n.wasFull(s.deaths[len(s.deaths)-1].at)
}

// awaitedIncident stands in for the incident of the last death. Its ID is 0.
func (s *service) awaitedIncident() *incident.Incident {
	return &incident.Incident{
		Since:    wire.Time(s.deaths[len(s.deaths)-1].at),
		Wanted:   1,
		Failures: []incident.Failure{{Failure: wire.Failure{ID: s.lastDeath.id}}},
	}
}

// with returns a copy of the service that has its incidents.
func (s *service) with(incidents []*incident.Incident, now int64) *service {
	s = s.clone()
	s.needPast()
	s.incidents = incidents

	var since int64
	alive, belowMinimum := s.counts.Alive > 0, 0
	for _, in := range slices.Backward(incidents) {
		if !in.IsOpen() {
			s.noteEnd(in, min(int64(in.EndedAt), now))
			continue
		}

		if in.IsOnlyUnwatched() {
			s.noteOpen(in)
			continue
		}

		since = min(cmp.Or(since, int64(in.Since)), int64(in.Since))
		if in.Subject.Kind == wire.SubjectService { // it knows that a worker replaces no server
			alive = in.Healthy > 0
		}

		if in.Subject.Kind == wire.SubjectService && in.Declared { // a minimum covers the other subjects, too
			belowMinimum = s.lacking(in)
		} else if !s.ailing[incident.LeaseID(in.Subject)] {
			s.counts.Missing += s.lacking(in)
		}
		s.noteOpen(in)
	}

	s.counts.Missing = max(s.counts.Missing, belowMinimum)
	if since != 0 {
		s.status = statusOf(alive, true)
		s.statusSince = max(since, s.flippedAt)
	} else if s.stillFails() {
		s.status = wire.StatusDown
		s.dismissed = true
	}

	slices.Reverse(s.wanted)
	s.wantAiling()
	return s
}

// lacking returns how many instances an open incident needs beyond those that are there, but not healthy.
func (s *service) lacking(in *incident.Incident) int {
	lacking := in.Wanted - in.Healthy
	if in.Subject.Kind == wire.SubjectService {
		lacking -= live(s.counts) - s.counts.Alive
	}
	return max(0, lacking)
}

// noteOpen takes an open incident, which is graver than those before it.
func (s *service) noteOpen(in *incident.Incident) {
	if in.ID != 0 {
		s.open = in
	}

	for i := range in.Failures {
		if f := &in.Failures[i]; f.BackAt == 0 && f.HealthySince == 0 && !s.ailing[f.ID] {
			s.wanted = remember(s.wanted, f.ID)
		}
	}
	if id := incident.LeaseID(in.Subject); id != "" && !s.ailing[id] {
		s.wanted = remember(s.wanted, id)
	}
}

// wantAiling fills up the wanted ids with the first ailing ones by name, without sorting them all.
func (s *service) wantAiling() {
	missing := len(s.wanted)
	for id := range s.ailing {
		i, _ := slices.BinarySearch(s.wanted[missing:], id)
		s.wanted = slices.Insert(s.wanted, missing+i, id)
		s.wanted = s.wanted[:min(len(s.wanted), maxExamples)]
	}
}

// noteEnd takes an incident that has ended. One that a person has ended is no recovery, and brings no instance back.
func (s *service) noteEnd(in *incident.Incident, at int64) {
	byPerson := in.Outcome == wire.OutcomeDismissed || in.Outcome == wire.OutcomeWithdrawn
	if !s.inTrouble() && (!byPerson || s.counts.Alive > 0) {
		s.statusSince = max(s.statusSince, at)
	}

	if byPerson {
		if s.troubleAt <= at {
			s.troubleAt = 0 // an earlier recovery is not the last word
		}
		return
	}

	if at >= s.troubleAt {
		s.troubleAt = at
		s.troubleCause = gravestCause(in)
	}
	for i := range in.Failures {
		s.recent = remember(s.recent, in.Failures[i].ID)
	}
}

// gravestCause returns the cause of an incident, unless a death has followed it.
func gravestCause(in *incident.Incident) string {
	if hasFailure(in, wire.IncidentDied) {
		return wire.IncidentDied
	}
	return in.Cause
}

func hasFailure(in *incident.Incident, cause string) bool {
	return slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return f.Cause == cause })
}

// hasDiedOut reports whether the service has no instance, and its last one has died.
func (s *service) hasDiedOut() bool {
	if s.past == nil || live(s.counts) > 0 {
		return false
	}
	return s.lastEnded != 0 && s.lastEnded == s.lastDeath.epoch
}

// stillFails reports whether a service without an open incident is down all the same, and neither stopped nor starting.
func (s *service) stillFails() bool {
	if s.status != wire.StatusStopped || s.counts.Critical == 0 {
		return s.hasDiedOut()
	}

	return slices.ContainsFunc(s.incidents, func(in *incident.Incident) bool {
		noneHealthySince := int64(in.EndedAt) >= s.flippedAt
		return in.Outcome == wire.OutcomeDismissed && noneHealthySince && hasFailure(in, wire.IncidentCritical)
	})
}
