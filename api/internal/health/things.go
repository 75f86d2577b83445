package health

import (
	"cmp"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/history"
)

// SummarizeThings is Summarize for services as package inventory lists them. Their instances are the leases
// for which incident.Serves is true, so machines, jobs and rooms are left out.
func SummarizeThings(view ledger.View, incidents func() *ledger.Snapshot, last *Summary) *Summary {
	return summarize(view, incidents, last, true)
}

// Others has what a summary of things knows about the leases of a namespace that serve no service.
type Others struct {
	Lone        wire.Counts // the instances without a service
	HasMachines bool        // it has or had an agent
}

// sift reduces a change to the instances of services, and returns nil if nothing is left. The result is valid until
// the next call.
func (r *replay) sift(ch *history.Change) *history.Change {
	before, after := r.siftLease(ch, &ch.Before, -1), r.siftLease(ch, &ch.After, 1)
	switch {
	case before && after:
		return ch
	case before:
		r.sifted = *ch
		r.sifted.After = history.Outline{}
	case after:
		r.sifted = *ch
		r.sifted.Before = history.Outline{}
	default:
		return nil
	}
	return &r.sifted
}

// siftLease reports whether a lease is an instance of a service. Otherwise it counts the lease in Others.
func (r *replay) siftLease(ch *history.Change, o *history.Outline, more int) bool {
	if o.State == 0 {
		return false
	}
	l := incident.Lease{Service: o.Service, Pinged: o.Pinged, Contends: o.Contends, Addressed: o.Addressed, Owned: o.Owned}
	if incident.Serves(ch.ID, l) {
		return true
	}

	switch others := &r.roster(ch.NS).others; incident.KindOf(ch.ID, l) {
	case thing.Instance:
		count(&others.Lone, o.Traits, more)
	case thing.Machine:
		others.HasMachines = true
	}
	return false
}

// servedBy returns the service to which the subject of an incident belongs as an instance, or "".
func (r *replay) servedBy(in *incident.Incident) string {
	name := in.Service
	if len(in.Failures) > 0 {
		name = cmp.Or(name, in.Failures[len(in.Failures)-1].Service)
	}

	switch kind := in.Thing().Kind; {
	case kind == thing.Service, kind == thing.Instance:
		return name
	case kind == thing.Job && r.knows(in.NS, name) && r.rosters[in.NS].services[name].pinged:
		return name
	}
	return ""
}

// addDeclared adds the namespaces that only incidents and expectations know, and counts the incidents.
func (s *Summary) addDeclared() {
	ensure := func(name string) *namespace {
		if s.namespaces[name] == nil {
			s.namespaces[name] = &namespace{name: name}
		}
		return s.namespaces[name]
	}

	for i := range s.incidents.Expectations {
		ensure(s.incidents.Expectations[i].NS)
	}
	for _, in := range s.incidents.Open {
		if n := ensure(in.NS); !in.Silenced {
			n.alarms++
		}
	}
}

// Standing is the present health of a service.
type Standing struct {
	Name   string
	Status string // never wire.StatusRecovered
	Since  wire.Time
	Counts wire.Counts
	Open   *incident.Incident // the gravest open incident of the service or of an instance, or nil
	// Dismissed says that somebody has dismissed its failing check, and no instance has been healthy since.
	Dismissed bool
}

func (s *service) standing() Standing {
	st := Standing{Name: s.name, Status: s.status, Since: wire.Time(s.statusSince), Counts: s.counts}
	if s.past != nil {
		st.Open, st.Dismissed = s.open, s.dismissedAt > s.flippedAt
	}
	return st
}

// Standings returns the services that an overview of a namespace lists, in no order.
func (s *Summary) Standings(ns string, now wire.Time) []Standing {
	n := s.namespaces[ns]
	if n == nil {
		return nil
	}

	services := slices.Concat(n.down, n.degraded, n.stopped, n.listedJobs(wire.Window{Since: now + 1, Until: now}), n.byName)
	list := make([]Standing, len(services))
	for i, svc := range services {
		list[i] = svc.standing()
	}
	return list
}

// Standing returns a service, even if it is not listed, or false if nothing is known of it.
func (s *Summary) Standing(ns, name string) (Standing, bool) {
	if svc := s.find(ns, name); svc != nil {
		return svc.standing(), true
	}
	return Standing{}, false
}

// MostAliveSince returns the highest number of healthy instances that a service has had since a time.
func (s *Summary) MostAliveSince(ns, name string, since wire.Time) (most int) {
	svc := s.find(ns, name)
	if svc == nil {
		return 0
	}

	for _, p := range slices.Backward(svc.points) {
		most = max(most, int(p.alive))
		if p.at <= int64(since) {
			break
		}
	}
	return most
}

// UsualAlive returns the number of healthy instances that a service had for the longest part of a period.
func (s *Summary) UsualAlive(ns, name string, from, to wire.Time) (usual int) {
	svc := s.find(ns, name)
	if svc == nil {
		return 0
	}

	lasted := map[int]int64{}
	until := int64(to)
	before := sort.Search(len(svc.points), func(i int) bool { return svc.points[i].at >= until })
	for _, p := range slices.Backward(svc.points[:before]) {
		alive := int(p.alive)
		lasted[alive] += until - max(p.at, int64(from))
		if lasted[alive] > lasted[usual] {
			usual = alive
		}

		until = p.at
		if until <= int64(from) {
			break
		}
	}
	return usual
}

// Others returns the rest of a namespace.
func (s *Summary) Others(ns string) Others {
	if n := s.namespaces[ns]; n != nil {
		return n.others
	}
	return Others{}
}

// NamespaceNames returns the namespaces that clients can name, in order.
func (s *Summary) NamespaceNames() []string {
	names := make([]string, len(s.ordered))
	for i, n := range s.ordered {
		names[i] = n.name
	}
	slices.Sort(names)
	return names
}

// Incidents returns the records on which the summary rests.
func (s *Summary) Incidents() *ledger.Snapshot { return s.incidents }
