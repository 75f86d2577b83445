package status

import (
	"cmp"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// This file has the services that are declared with a minimum, or short without an open incident.

// minimum is the declared minimum of a service, which is above 0.
type minimum struct {
	count int
	since wire.Time
}

// followMinimums marks the services whose minimums or shortages differ between two snapshots.
func (r *replay) followMinimums(last, next *ledger.Snapshot) {
	if !isSameSlice(last.Expectations, next.Expectations) {
		minimums := map[core.Identity]minimum{}
		for _, x := range next.Expectations {
			if x.Subject.Kind == wire.SubjectService && x.Min > 0 {
				minimums[core.Identity{NS: x.NS, ID: x.Subject.Name}] = minimum{count: x.Min, since: x.CreatedAt}
			}
		}
		markDifferent(r, r.minimums, minimums)
		r.minimums = minimums
	}

	if !isSameSlice(last.Records, next.Records) {
		shortages := map[core.Identity]*incident.Incident{}
		for _, in := range next.Records {
			if isHiddenShortage(in) && in.Thing().Kind == thing.Service {
				shortages[core.Identity{NS: in.NS, ID: cmp.Or(leaseServiceOfIncident(in), in.Subject.Name)}] = in
			}
		}
		markDifferent(r, r.shortages, shortages)
		r.shortages = shortages
	}
}

func isSameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// markDifferent marks the services that have different values in two maps.
func markDifferent[V comparable](r *replay, last, next map[core.Identity]V) {
	for _, services := range [...]map[core.Identity]V{last, next} {
		for service := range services {
			if last[service] != next[service] {
				r.change(service.NS).mark(key{thing.Service, service.ID})
			}
		}
	}
}

// isHiddenShortage reports whether the subject of a record is short without an incident: that is within its grace,
// tolerated or dismissed. An undeclared service that was stopped is not, because any deploy does that.
func isHiddenShortage(in *incident.Incident) bool {
	if !in.Hidden || !in.LacksInstances() || in.IsStopped() {
		return false
	}
	return in.Subject.Kind != wire.SubjectJob && !in.IsAboutRequests()
}

// countMember adds a device or a machine to its service, or takes it away. Both count towards a declared minimum.
func (n *roster) countMember(service string, more int) {
	switch count := n.members[service]; {
	case count == nil:
		n.members[strings.Clone(service)] = new(more)
	case *count+more == 0:
		delete(n.members, service)
	default:
		*count += more
	}

	if _, declared := n.replay.minimums[core.Identity{NS: n.name, ID: service}]; declared {
		n.mark(key{thing.Service, service})
	}
}

// declaredService returns a service that has had no instance, or nil if it has no minimum either. isShort says that
// the evaluator has a record of it.
func (n *roster) declaredService(name string, isShort bool) *service {
	declared, found := n.replay.minimums[core.Identity{NS: n.name, ID: name}]
	if !found {
		return nil
	}

	s := &service{name: name, born: int64(declared.since), nameable: true}
	if count := n.members[name]; count != nil {
		s.counts.Alive = *count
	}

	// An id with another owner is a device only if it is declared, which the evaluator knows.
	if !isShort && s.counts.Alive < declared.count {
		n.replay.read(func(r *registry.Replica) {
			if present := r.Presence().Count(n.name, name); present.Owners > 0 && present.Leases >= declared.count {
				s.counts.Alive = declared.count
			}
		})
	}

	s.fleet = s.counts.Alive > 0
	s.status = statusOf(s.fleet, false)
	return s
}

// noteShortage gives a shown service without an open incident the status of its hidden record.
func (s *service) noteShortage(in *incident.Incident) {
	s.status = statusOf(in.Healthy > 0, true)
	s.statusSince = max(int64(in.Since), s.flippedAt)
	s.dismissed = true
}
