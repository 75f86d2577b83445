package clientsdk

import (
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
)

// The states of a live lease, besides stateDraining.
const (
	stateAlive = "alive"
	stateHeld  = "held"
)

func isDraining(l *wire.Lease) bool { return l.State == stateDraining || l.WasDraining }

// dataAge says how stale some data was at one moment.
type dataAge struct {
	at        bootclock.Instant
	staleness time.Duration // may be StalenessUnknown
}

func (a dataAge) now(c bootclock.Clock) time.Duration {
	return a.staleness + min(c.Since(a.at), StalenessUnknown-a.staleness)
}

// leaseSet is one snapshot of a view, with the events that followed it. An update takes
// constant time.
type leaseSet struct {
	byID   map[string]*wire.Lease
	ready  int          // the number of leases that have a ReadyAddress
	sorted []wire.Lease // the result of list; nil after a change
	age    dataAge
}

func newLeaseSet() *leaseSet { return &leaseSet{byID: make(map[string]*wire.Lease)} }

// update stores the lease of an id, or deletes the id if l is nil. It reports whether the set
// has changed.
func (s *leaseSet) update(id string, l *wire.Lease) bool {
	old := s.byID[id]
	if old == nil && l == nil {
		return false
	}
	if old != nil && ReadyAddress(old) != "" {
		s.ready--
	}
	if s.sorted = nil; l == nil {
		delete(s.byID, id)
		return true
	}
	if s.byID[id] = l; ReadyAddress(l) != "" {
		s.ready++
	}
	return true
}

// list returns the leases sorted by id, and never nil.
func (s *leaseSet) list() []wire.Lease {
	if s.sorted == nil {
		s.sorted = make([]wire.Lease, len(s.byID))
		for i, id := range slices.Sorted(maps.Keys(s.byID)) {
			s.sorted[i] = *s.byID[id]
		}
	}
	return s.sorted
}

// wasDraining reports whether the set has this lease as draining. The set may be nil.
func (s *leaseSet) wasDraining(l *wire.Lease) bool {
	if s == nil {
		return false
	}
	old := s.byID[l.ID]
	return old != nil && old.Epoch == l.Epoch && isDraining(old)
}

// lostAll reports whether s has none left of the leases, or of the ready instances, that the
// set before it had. A first set, whose before is nil, counts if it is empty or if all its
// leases with a port are unusable.
func (s *leaseSet) lostAll(before *leaseSet) bool {
	if before == nil {
		return len(s.byID) == 0 || s.ready == 0 && slices.ContainsFunc(s.list(), func(l wire.Lease) bool { return l.Port != 0 && !l.ByTicket() })
	}
	return len(s.byID) == 0 && len(before.byID) > 0 || s.ready == 0 && before.ready > 0
}
