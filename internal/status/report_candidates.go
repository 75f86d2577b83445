package status

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// candidate is a thing that a report lists if it existed in the range.
type candidate struct {
	ns string
	key

	incidents []*incident.Incident // its own, and those of its instances
	phases    []incident.Phase
	watched   bool

	// ownDate is a time at which it existed according to its leases, or 0.
	ownDate int64
	// lastSeen is the latest time at which a record shows it. It is incident.Ongoing for a thing that is listed now,
	// and 0 if the records do not prove that it is a thing.
	lastSeen int64
}

// isRetiredThroughout reports whether nobody expected the thing to run at any time of a range.
func (c *candidate) isRetiredThroughout(since, until int64) bool {
	return slices.ContainsFunc(c.phases, func(p incident.Phase) bool {
		return p.Kind == incident.PhaseRetired && int64(p.From) <= since && endOf(p.To) >= until
	})
}

// candidates collects the things that a query selects, each once.
type candidates struct {
	snapshot *Snapshot
	query    *ReportQuery
	names    map[key]bool // those of the query, under each kind

	byID map[candidateID]*candidate
	all  []*candidate
}

type candidateID struct {
	ns string
	key
}

// candidatesFor returns the things that are listed now, and those that only the records know. It reads each record once.
func (s *Snapshot) candidatesFor(q *ReportQuery) []*candidate {
	cs := &candidates{snapshot: s, query: q, names: map[key]bool{}, byID: map[candidateID]*candidate{}}
	for _, name := range q.Names {
		for _, kind := range thing.Reported {
			cs.names[keyOf(kind, name)] = true
		}
	}

	for _, c := range s.listed {
		if cs.wantsNamespace(c.name) {
			cs.addListed(c)
		}
	}
	for _, list := range [...][]*incident.Incident{s.incidents.Open, s.incidents.Ended} {
		for _, in := range list {
			if cs.wantsNamespace(in.NS) {
				cs.addIncident(in)
			}
		}
	}
	for _, log := range s.incidents.Phases {
		if cs.wantsNamespace(log.NS) {
			cs.addPhases(log)
		}
	}
	for _, l := range s.incidents.Lifetimes {
		if cs.wantsNamespace(l.NS) {
			cs.addLifetime(l)
		}
	}
	return cs.all
}

func (cs *candidates) wantsNamespace(ns string) bool {
	if cs.query.NS != "" {
		return ns == cs.query.NS
	}
	return cs.query.Caller.CoversNamespace(ns)
}

func (cs *candidates) wants(k key) bool {
	kinds := cs.query.Kinds
	if len(kinds) == 0 {
		kinds = thing.Reported
	}
	return slices.Contains(kinds, k.kind) && (len(cs.names) == 0 || cs.names[k])
}

// add notes that a thing existed until some time. It returns nil if the query does not select the thing.
func (cs *candidates) add(ns string, k key, lastSeen int64) *candidate {
	if !cs.wants(k) {
		return nil
	}

	id := candidateID{ns, k}
	c := cs.byID[id]
	if c == nil {
		c = &candidate{ns: ns, key: k}
		cs.byID[id] = c
		cs.all = append(cs.all, c)
	}

	c.lastSeen = max(c.lastSeen, lastSeen)
	return c
}

// addWatched is add for the watched service with a name.
func (cs *candidates) addWatched(ns, name string, lastSeen int64) *candidate {
	c := cs.add(ns, key{thing.Service, cs.snapshot.contentsOf(ns).nameOfWatched(name)}, lastSeen)
	if c != nil {
		c.watched = true
	}
	return c
}

func (cs *candidates) addListed(listed *contents) {
	for _, s := range listed.services {
		if c := cs.add(listed.name, key{thing.Service, s.name}, incident.Ongoing); c != nil {
			c.ownDate = s.born
			c.watched = s.watched
		}
	}
	for _, m := range listed.machines {
		if c := cs.add(listed.name, keyOf(thing.Machine, m.Name), incident.Ongoing); c != nil {
			c.ownDate = int64(m.Since)
		}
	}
	for _, j := range listed.jobs {
		if c := cs.add(listed.name, key{thing.Job, j.id}, incident.Ongoing); c != nil {
			c.ownDate = int64(j.since)
		}
	}
}

// addIncident files an incident under its subject, and under the service for which that stands in.
func (cs *candidates) addIncident(in *incident.Incident) {
	file := func(k key, lastSeen int64) {
		if c := cs.add(in.NS, k, lastSeen); c != nil {
			c.incidents = append(c.incidents, in)
		}
	}

	lastSeen := endOf(in.EndedAt)
	if in.Watched {
		if c := cs.addWatched(in.NS, in.Subject.Name, lastSeen); c != nil {
			c.incidents = append(c.incidents, in)
		}
		return
	}

	if in.StandsInForService() {
		file(key{thing.Service, in.Service}, lastSeen)
	}

	own := keyOf(in.Subject.Kind, in.Subject.Name)
	if !isNamed(in, own) {
		return
	}
	if in.IsPingedInstance() || in.IsFleet() { // neither is a job or a service, unless it is listed as one
		lastSeen = 0
	}
	file(own, lastSeen)
}

func (cs *candidates) addPhases(log *incident.PhaseLog) {
	if len(log.Phases) == 0 || !slices.Contains([]string{"", wire.SourceJob, incident.SourceWatched}, log.Source) {
		return
	}

	last := log.Phases[len(log.Phases)-1]
	lastSeen := endOf(last.To)
	if last.Kind == incident.PhaseRetired && last.To == 0 {
		lastSeen = int64(last.From)
	}

	if log.Source == incident.SourceWatched {
		if c := cs.addWatched(log.NS, log.Subject.Name, lastSeen); c != nil {
			c.phases = log.Phases
		}
	} else if c := cs.add(log.NS, keyOf(log.Subject.Kind, log.Subject.Name), lastSeen); c != nil && !c.watched {
		c.phases = append(c.phases, log.Phases...)
	}
}

func (cs *candidates) addLifetime(l *ledger.Lifetime) {
	name, isWatched := catalog.CutWatched(l.Subject.Name)
	if isWatched && l.Subject.Kind == wire.SubjectService {
		cs.addWatched(l.NS, name, endOf(l.GoneAt))
		return
	}
	cs.add(l.NS, keyOf(l.Subject.Kind, l.Subject.Name), endOf(l.GoneAt))
}
