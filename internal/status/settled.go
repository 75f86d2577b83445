package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// This file finds the services that a deploy has left smaller. Rule 5 withdraws their warnings, because it can only
// guess their sizes. If the guess was right, most of a service may be dead without an open incident.

const (
	// settledFor is how long a withdrawn warning is worth a notice.
	settledFor = 24 * time.Hour
	// usualOver is how much of the end of an instance's life shows the usual size of its service. It is longer than
	// a deploy.
	usualOver = time.Hour
	// eventsOfALife is how many of the latest events of an id are searched for the grant of its failed lease.
	eventsOfALife = 16
)

// endsByNamespace returns the settled warnings and the retired machines of the last settledFor, the latest first.
func (s *Snapshot) endsByNamespace() map[string][]*incident.Incident {
	ends := map[string][]*incident.Incident{}
	since := s.now - wire.Time(settledFor.Milliseconds())
	for _, in := range s.incidents.Ended {
		if in.EndedAt > since && (in.HasSettled() || retiresMachine(in)) {
			ends[in.NS] = append(ends[in.NS], in)
		}
	}

	s.work.Add(int64(len(s.incidents.Ended) / stepSize))
	return ends
}

// noteSettled gives a notice to each service that has not regained the size of a withdrawn warning.
func (n *namespace) noteSettled() {
	sizes := n.lostSizes()
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		size := sizes[name]
		service, _ := n.findListed(key{thing.Service, name})
		if service.Count == 0 || service.Count >= size { // without a healthy instance, its state says more
			continue
		}

		k := key{thing.Service, service.Name}
		if t, isCalm := n.findCalm(k); isCalm {
			predicate := fmt.Sprintf("has settled at %d of %d", service.Count, size)
			n.addNotice(k, t, notice{text: "it " + predicate, brief: service.Name + " " + predicate})
		}
	}
}

// lostSizes returns, by service, the largest former size that it has not had since its warning was withdrawn.
func (n *namespace) lostSizes() map[string]int {
	ends := n.ends()[n.name]
	retiredAt := retiredMachines(ends)

	sizes := map[string]int{}
	for _, in := range ends {
		s, listed := n.services.find(in.Subject.Name)
		if !listed || !in.HasSettled() || n.hasMinimum(s.name) {
			continue
		}

		size := n.formerSize(s, in, retiredAt)
		if size > s.mostAliveSince(in.EndedAt) {
			sizes[s.name] = max(sizes[s.name], size)
		}
	}
	return sizes
}

// formerSize returns the size that a service had before the failures of an incident, or 0 if none of them counts.
//
// The incident's own figure includes the extra instances of a rolling deploy. So the size is at most the one that
// the service had for most of a failed instance's life.
func (n *namespace) formerSize(s *service, in *incident.Incident, retiredAt map[string]wire.Time) (size int) {
	for i := 0; i < len(in.Failures) && size < in.Wanted; i++ {
		f := &in.Failures[i]
		if f.WithMachine && retiredAt[f.Machine] >= f.At {
			continue
		}

		size = max(size, n.sizeBefore(s, in, f))
	}
	return min(size, in.Wanted)
}

// sizeBefore returns the usual size of a service during the life of a failed instance. It returns 0 for batch work,
// which has no address.
func (n *namespace) sizeBefore(s *service, in *incident.Incident, f *incident.Failure) int {
	var spec lease.Spec
	var known bool
	var events []history.Event

	n.work.Add(1)
	n.read(func(r *registry.Replica) {
		events = r.History().EventsOf(n.name, f.ID, 0, eventsOfALife)
		spec, known = r.Query().LatestSpec(n.name, f.ID)
		if known {
			return
		}

		// Its end record is gone, so a live instance stands in for it.
		for _, l := range r.Query().List(query.Query{NS: n.name, Service: s.name, Limit: 1}).Leases {
			spec = l.Spec
		}
	})

	switch {
	case !spec.Marks(f.ID).Addressed:
		return 0
	case !known:
		return in.Wanted
	}

	from := max(grantBefore(events, f.At), f.At-wire.Time(usualOver.Milliseconds()))
	return s.usualAlive(from, f.At)
}

// grantBefore returns the last time before another at which an id has registered, or 0. Its events come latest first.
func grantBefore(events []history.Event, at wire.Time) wire.Time {
	for _, e := range events {
		if e.Before != nil && wire.Time(e.Before.GrantedAt) < at {
			return wire.Time(e.Before.GrantedAt)
		}
	}
	return 0
}

// retiredMachines returns when a person last ended the incident of each machine.
func retiredMachines(ends []*incident.Incident) map[string]wire.Time {
	at := map[string]wire.Time{}
	for _, in := range ends {
		if retiresMachine(in) {
			at[in.Subject.Name] = max(at[in.Subject.Name], in.EndedAt)
		}
	}
	return at
}

func retiresMachine(in *incident.Incident) bool {
	return in.Outcome == wire.OutcomeDismissed && in.Subject.Kind == wire.SubjectMachine
}
