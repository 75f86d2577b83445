package inventory

import (
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/thing"
	"github.com/rollcall/rollcall/registry"
)

// This file finds the services that a deploy has left smaller. Rule 5 withdraws their warnings, because it can only
// guess their sizes. If the guess was right, most of a service may be dead without an open incident.

// settledFor is how long a withdrawn warning is worth a notice.
const settledFor = 24 * time.Hour

// endsByNamespace returns the incidents that have ended within settledFor, the latest first.
func (s *Snapshot) endsByNamespace() map[string][]*incident.Incident {
	ends := map[string][]*incident.Incident{}
	for _, in := range s.Services.Incidents().Ended {
		if s.now.Time().Sub(in.EndedAt.Time()) < settledFor {
			ends[in.NS] = append(ends[in.NS], in)
		}
	}

	s.work.Add(int64(len(s.Services.Incidents().Ended) / cheapPerThing))
	return ends
}

// noteSettled gives a notice to each service that has not regained the size of a withdrawn warning.
func (n *namespace) noteSettled() {
	sizes := n.lostSizes()
	if len(sizes) == 0 {
		return
	}

	for _, x := range n.Services.Incidents().Expectations {
		if x.NS == n.name && x.Subject.Kind == wire.SubjectService && x.Min > 0 {
			delete(sizes, x.Subject.Name)
		}
	}

	for _, service := range n.listed[thing.Service] {
		size := sizes[service.Name]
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
	isLoss := func(f incident.Failure) bool {
		return (!f.WithMachine || retiredAt[f.Machine] < f.At) && n.wasServer(&f)
	}

	sizes := map[string]int{}
	for _, in := range ends {
		name := in.Subject.Name
		if !hasSettled(in) || in.Wanted <= sizes[name] {
			continue
		}

		n.work.Add(leaseWeight)
		if n.Services.MostAliveSince(n.name, name, in.EndedAt) < in.Wanted && slices.ContainsFunc(in.Failures, isLoss) {
			sizes[name] = in.Wanted
		}
	}
	return sizes
}

// hasSettled reports whether rule 5 has withdrawn a warning. A deleted expectation gives the same outcome, but no doubt
// about the size.
func hasSettled(in *incident.Incident) bool {
	return in.Outcome == wire.OutcomeWithdrawn && in.Memo.UnsureAt != 0
}

// retiredMachines returns when a person last ended the incident of each machine.
func retiredMachines(ends []*incident.Incident) map[string]wire.Time {
	at := map[string]wire.Time{}
	for _, in := range ends {
		if in.Subject.Kind == wire.SubjectMachine && in.Outcome == wire.OutcomeDismissed {
			at[in.Subject.Name] = max(at[in.Subject.Name], in.EndedAt)
		}
	}
	return at
}

// wasServer reports whether a failed instance had an address, and so was no batch work. If its end record is gone, a
// live instance of its service stands for it.
func (n *namespace) wasServer(f *incident.Failure) (addressed bool) {
	n.read(func(r *registry.Replica) {
		spec, known := r.LatestSpec(n.name, f.ID)
		if !known {
			for _, l := range r.List(registry.Query{NS: n.name, Service: f.Service, Limit: 1}).Leases {
				spec = l.Spec
			}
		}
		addressed = rulesOf(&spec).Addressed
	})
	return addressed
}
