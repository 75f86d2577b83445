package status

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// This file has what the metrics read. Anybody who can scrape a node sees their labels, so they name no service that
// may be a room.

// ServiceFigures are the numbers of a service.
type ServiceFigures struct {
	Alive int
	Down  bool // it has no healthy instance, and an incident that is not silenced

	// The deaths of its instances; see Follower.StartCounting.
	Expired, Failed uint64

	Dismissed bool // it has had no instance since its last incident was dismissed
}

// ServiceOutline has the facts by which the metrics choose among too many services. It is cheaper than its figures.
type ServiceOutline struct {
	NS, Name  string
	First     uint64        // lower for an older service
	InTrouble bool          // it has an open incident
	Live      bool          // it has an instance
	Died      bool          // an instance is known to have died
	QuietFor  time.Duration // since its last change
}

// Services yields the listed services that cannot be rooms.
func (s *Snapshot) Services() iter.Seq[ServiceOutline] {
	return func(yield func(ServiceOutline) bool) {
		for _, c := range s.listed {
			for _, svc := range c.services {
				outline := ServiceOutline{
					NS:        c.name,
					Name:      svc.name,
					First:     svc.first,
					InTrouble: svc.past != nil && svc.open != nil,
					Live:      live(svc.counts) > 0,
					Died:      svc.past != nil && len(svc.deaths) > 0,
					QuietFor:  time.Duration(s.wall-svc.now) * time.Millisecond,
				}
				if svc.isNameable() && !yield(outline) {
					return
				}
			}
		}
	}
}

// FiguresOf returns the figures of one of the Services.
func (s *Snapshot) FiguresOf(ns, name string) ServiceFigures {
	svc, _ := s.contentsOf(ns).services.find(name)
	f := ServiceFigures{Alive: svc.counts.Alive}
	if svc.past == nil {
		return f
	}

	f.Expired, f.Failed = svc.expired, svc.failed
	if svc.open == nil {
		f.Dismissed = live(svc.counts) == 0 && svc.wasDismissed()
		return f
	}

	t := s.Service(ns, name)
	f.Alive = max(f.Alive, t.Count) // the incident of a fleet counts its devices
	hasNone := t.Count == 0 && !svc.open.IsOnlyUnwatched()
	f.Down = hasNone && t.Incident != 0 && !t.Silenced
	return f
}

// isNameable reports whether the metrics may name a shown service. A service whose only instances are children may be a room.
func (s *service) isNameable() bool {
	if s.nameable || s.past == nil || s.open == nil {
		return s.nameable
	}
	return s.open.Declared || slices.ContainsFunc(s.open.Failures, func(f incident.Failure) bool { return !f.Child })
}

// wasDismissed reports whether an incident of the service was dismissed after its last change.
func (s *service) wasDismissed() bool {
	return slices.ContainsFunc(s.incidents, func(in *incident.Incident) bool {
		return in.Outcome == wire.OutcomeDismissed && int64(in.EndedAt) >= s.now
	})
}

// Troubled returns the things with an open incident, the gravest first. It leaves out the services that may be rooms,
// and counts them as unnamed.
func (s *Snapshot) Troubled() (things []*wire.Thing, unnamed int) {
	gravity := map[uint64]int{} // by incident
	namespaces := map[string]bool{}
	for i, in := range s.incidents.Open {
		gravity[in.ID] = i
		namespaces[in.NS] = true
	}

	for ns := range namespaces {
		n := s.namespace(ns)
		for _, t := range n.noted {
			switch {
			case t.Incident == 0:
			case t.Kind == thing.Service && !n.isNameable(t.Name):
				unnamed++
			default:
				things = append(things, t)
			}
		}
	}

	// A service can have the incident of its instance. It is noted after that.
	slices.SortStableFunc(things, func(a, b *wire.Thing) int { return cmp.Compare(gravity[a.Incident], gravity[b.Incident]) })
	return things, unnamed
}

func (n *namespace) isNameable(service string) bool {
	s, listed := n.services.find(service)
	return listed && s.isNameable()
}
