package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/leases"
)

// This file has the figures for monitoring. They are derived from the state: none is persisted
// or part of the digest.

// IsInstance reports whether the lease is an instance of a service: it has a service and no owner,
// and is no child unless an agent registered it. The devices and room memberships of presence are
// not instances.
func (s *Spec) IsInstance() bool {
	return s.Service != "" && s.Owner == "" && (!s.IsChild() || slices.Contains(s.Meta, Pair(leases.ConsulMarker)))
}

// Instances returns how many instances of a service are in the state Alive, and how many it
// has in any state.
func (s *State) Instances(ns, service string) (alive, all int) {
	number, ok := s.leases.FindGroup(ns, service)
	if !ok {
		return 0, 0
	}
	t := s.leases.Group(number).Instances
	return int(t.Alive), int(t.All)
}

// JobInstances returns how many of the Instances of a service are jobs: pinged, and without an address or a port.
func (s *State) JobInstances(ns, service string) (alive, all int) {
	number, ok := s.leases.FindGroup(ns, service)
	if !ok {
		return 0, 0
	}
	t := s.leases.Group(number).Instances
	return int(t.AliveJobs), int(t.Jobs)
}

// CountLiveServices returns how many services of all namespaces have an instance.
func (s *State) CountLiveServices() int { return s.leases.CountWithInstances() }

// ServiceTrace is evidence that a service has or had an instance.
type ServiceTrace struct {
	NS, Service string
	Epoch       uint64 // of that instance; lower is older
	Seen        int64  // when the instance ended, or the time of the last entry; Unix milliseconds
	Expired     bool   // the instance ended by expiry
	Failed      bool   // the instance left as failed
	Job         bool   // the instance is a job, or all live ones are; see JobInstances
	Pinged      bool   // the instance that has ended was pinged
}

// LiveServices returns a trace of every service that has an instance, in no particular order.
// Its epoch is the lowest that this replica has seen since the service last had no lease.
func (s *State) LiveServices() []ServiceTrace {
	list := make([]ServiceTrace, 0, s.leases.CountWithInstances())
	groups := s.leases.Groups()
	for i := range groups {
		if g := &groups[i]; g.Instances.All > 0 {
			list = append(list, ServiceTrace{g.NS(), g.Service, g.Instances.First, s.core.Wall, false, false, g.Instances.Jobs == g.Instances.All, false})
		}
	}
	return list
}

// AppendEndedInstances appends a trace for every kept end record of an instance.
func (s *State) AppendEndedInstances(list []ServiceTrace) []ServiceTrace {
	for i := range s.certificates.lists {
		ended := &s.certificates.lists[i]
		list = slices.Grow(list, ended.count)
		for c := ended.oldest; c != nil; c = c.next {
			if c.Service != "" && c.details.IsInstance() {
				pinged := c.details.Ties().Pinged
				job := pinged && c.port == 0 && !c.details.HasAddress()
				list = append(list, ServiceTrace{c.NS, c.Service, c.Epoch, c.At, c.Cause == CauseExpired, c.Failed, job, pinged})
			}
		}
	}
	return list
}
