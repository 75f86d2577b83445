package health

import (
	"cmp"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
)

// lateMS is how much later than its event an incident may be dated.
const lateMS = 500

// addIncidents copies the namespaces of the replay, and gives each service its incidents.
func (s *Summary) addIncidents() {
	s.namespaces = make(map[string]*namespace, len(s.replay.rosters))
	for name, n := range s.replay.rosters {
		s.namespaces[name] = &namespace{name: name, listed: n.listed, all: slices.Clip(n.listed), deaths: n.deaths, others: n.others}
	}
	charged := make(map[[2]string][]*incident.Incident) // by namespace and service: the open ones first
	s.overflows = make(map[string]wire.Time)
	for _, in := range slices.Concat(s.incidents.Open, s.incidents.Ended) {
		k := [2]string{in.NS, serviceOf(in)}
		if s.replay.ofThings {
			k[1] = s.replay.servedBy(in)
		}
		switch n := s.namespaces[in.NS]; {
		case in.Subject.Kind == wire.SubjectNode || in.Finding.Source != "" || in.IsAboutRequests():
		case in.Cause == wire.IncidentOverflow:
			if in.IsOpen() {
				s.overflows[in.NS] = in.Since
			}
		case s.replay.ofThings && k[1] == "":
		case s.replay.knows(in.NS, k[1]):
			if svc := s.replay.rosters[in.NS].services[k[1]]; svc.isVacant() && charged[k] == nil {
				n.all = append(n.all, svc)
			}
			charged[k] = append(charged[k], in)
		case in.IsOpen(): // nothing else is known of the service
			if n == nil {
				n = &namespace{name: in.NS}
				s.namespaces[in.NS] = n
			}
			if charged[k] == nil {
				n.all = append(n.all, &service{name: k[1], born: int64(in.Since)})
			}
			charged[k] = append(charged[k], in)
		}
	}
	for _, n := range s.namespaces {
		for _, svc := range n.all {
			list := charged[[2]string{n.name, svc.name}]
			if (len(list) == 0 || !list[0].IsOpen()) && s.serviceAwaitsIncident(n.name, svc) {
				died := incident.Failure{Failure: wire.Failure{ID: svc.lastDeath.id}}
				list = slices.Insert(list, 0, &incident.Incident{Since: wire.Time(svc.deaths[len(svc.deaths)-1]), Wanted: 1, Failures: []incident.Failure{died}})
			}
			if len(list) > 0 || svc.inTrouble() {
				if n.withIncidents == nil {
					n.withIncidents = make(map[string]*service)
				}
				svc = svc.with(list, s.wall, s.replay.ofThings)
				n.withIncidents[svc.name] = svc
				s.records += (len(svc.points) + len(svc.ailing)) / copiesPerRecord
			}
		}
	}
}

// serviceOf returns the service under which an incident is shown.
func serviceOf(in *incident.Incident) string {
	if in.Subject.Kind == wire.SubjectMachine {
		return cmp.Or(in.Service, catalog.AgentService)
	}
	return in.Service
}

// AwaitsIncident reports whether a death must not pass for a stop although it has no incident: the leader has yet to
// evaluate it, or its namespace was full.
func (s *Summary) AwaitsIncident(ns string, revision uint64, at int64) bool {
	return s.isUnevaluated(revision) || s.wasFull(ns, at)
}

// serviceAwaitsIncident is AwaitsIncident for the last death of a service. In a full namespace, only one that leaves it
// without an instance counts.
func (s *Summary) serviceAwaitsIncident(ns string, svc *service) bool {
	if svc.past == nil || len(svc.deaths) == 0 {
		return false
	}
	return s.isUnevaluated(svc.lastDeath.revision) || live(svc.counts) == 0 && s.wasFull(ns, svc.deaths[len(svc.deaths)-1])
}

func (s *Summary) isUnevaluated(revision uint64) bool {
	return s.incidents.Replicated && revision > s.incidents.Cursor.Revision
}

func (s *Summary) wasFull(ns string, at int64) bool {
	return s.overflows[ns] != 0 && at >= int64(s.overflows[ns])-lateMS
}

// with returns a copy of the service that has its incidents: the open ones, and then the latest end first.
func (s *service) with(list []*incident.Incident, now int64, ofThings bool) *service {
	s = s.clone()
	s.needPast()
	s.points = s.pointsWith(list, now)
	since, alive, least := int64(0), s.counts.Alive > 0, 0
	if s.fleet = !s.known && s.guests.Alive > 0 && len(list) > 0 && list[0].Subject.Kind == wire.SubjectInstance; s.fleet {
		s.points, alive = nil, true // the past of guests is not known
	}
	for _, in := range slices.Backward(list) {
		if !in.IsOpen() {
			s.noteEnd(in, min(int64(in.EndedAt), now))
			continue
		}
		since, alive = min(cmp.Or(since, int64(in.Since)), int64(in.Since)), alive || in.Healthy > 0 && in.Subject.Kind == wire.SubjectLock
		if in.ID != 0 {
			s.open = in
		}
		if ofThings && in.Subject.Kind == wire.SubjectService { // it knows that a worker replaces no server
			alive = in.Healthy > 0
		}
		lacking, id := max(0, in.Wanted-in.Healthy), incident.LeaseID(in.Subject)
		if in.Subject.Kind == wire.SubjectService {
			lacking = max(0, lacking-(live(s.counts)-s.counts.Alive))
		}
		if in.Subject.Kind == wire.SubjectService && in.Declared { // a minimum covers the other subjects, too
			least = lacking
		} else if !s.ailing[id] {
			s.counts.Missing += lacking
		}
		for i := range in.Failures {
			if f := &in.Failures[i]; f.BackAt == 0 && f.HealthySince == 0 && !s.ailing[f.ID] {
				s.wanted = remember(s.wanted, f.ID)
			}
		}
		if id != "" && !s.ailing[id] {
			s.wanted = remember(s.wanted, id)
		}
	}
	if s.counts.Missing = max(s.counts.Missing, least); since != 0 {
		s.status, s.statusSince = statusOf(alive, true), max(since, s.flippedAt)
	}
	slices.Reverse(s.wanted)
	missing := len(s.wanted)
	for id := range s.ailing { // the first by name, without sorting them all
		i, _ := slices.BinarySearch(s.wanted[missing:], id)
		s.wanted = slices.Insert(s.wanted, missing+i, id)
		s.wanted = s.wanted[:min(len(s.wanted), maxExamples)]
	}
	return s
}

// noteEnd takes an incident that has ended. One that a person has ended is no recovery.
func (s *service) noteEnd(in *incident.Incident, at int64) {
	if !s.inTrouble() {
		s.statusSince = max(s.statusSince, at)
	}
	if in.Outcome == wire.OutcomeDismissed && slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return f.Cause == wire.IncidentCritical }) {
		s.dismissedAt = max(s.dismissedAt, at)
	}
	if in.Outcome != wire.OutcomeDismissed && in.Outcome != wire.OutcomeWithdrawn {
		s.troubleAt = max(s.troubleAt, at)
		for i := range in.Failures {
			s.recent = remember(s.recent, in.Failures[i].ID)
		}
	} else if s.troubleAt <= at {
		s.troubleAt = 0 // an earlier recovery is not the last word
	}
}

// pointsWith returns the points of the service, with trouble for as long as an incident lasted.
func (s *service) pointsWith(list []*incident.Incident, now int64) []point {
	type edge struct{ at, open int64 }
	var edges []edge
	for _, in := range list {
		switch from, to := s.beginning(min(int64(in.Since), now)), min(int64(in.EndedAt), now); {
		case in.IsOpen():
			edges = append(edges, edge{from, 1})
		case from < to:
			edges = append(edges, edge{from, 1}, edge{to, -1})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.at, b.at) })
	merged, own := make([]point, 0, len(s.points)+len(edges)), s.points
	var p point
	for open := int64(0); len(own)+len(edges) > 0; {
		if len(edges) == 0 || len(own) > 0 && own[0].at <= edges[0].at {
			p, own = own[0], own[1:]
		} else {
			p.at = edges[0].at
		}
		for ; len(edges) > 0 && edges[0].at == p.at; edges = edges[1:] {
			open += edges[0].open
		}
		merged = append(merged, point{p.at, p.alive, p.trouble || open > 0})
	}
	return merged
}

// beginning returns the time among the points at which an incident began: when instances were lost
// just before it, and no earlier than the points know.
func (s *service) beginning(since int64) int64 {
	i := sort.Search(len(s.points), func(i int) bool { return s.points[i].at > since })
	if i == 0 && len(s.points) > 0 {
		return max(since, min(s.points[0].at, s.ns.replay.keptSince))
	}
	for earliest := since - lateMS; i > 1 && s.points[i-1].at >= earliest && s.points[i-1].alive < s.points[i-2].alive; i-- {
		since = s.points[i-1].at
	}
	return since
}
