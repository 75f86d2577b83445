package registry

import "slices"

// This file has the figures for monitoring. They are derived from the state: none is persisted
// or part of the digest.

// consulMarker is in the meta of a service that was registered through the Consul API. It tells
// the services of an agent, which are children of its machine, from room memberships.
var consulMarker = Pair{Key: "registered-by", Value: "consul"}

// IsInstance reports whether the lease is an instance of a service: it has a service and no owner,
// and is no child unless an agent registered it. The devices and room memberships of presence are
// not instances.
func (s *Spec) IsInstance() bool {
	return s.Service != "" && s.Owner == "" && (!s.IsChild() || slices.Contains(s.Meta, consulMarker))
}

// isInstance is Spec.IsInstance for a lease that has a service. It does not allocate.
func (d details) isInstance() bool {
	ties := d.ties()
	return ties.Owner == "" && (!ties.IsChild() || d.has(byMeta, consulMarker.Key, consulMarker.Value))
}

// instanceTally counts the instances of a group.
type instanceTally struct {
	all, alive uint32
	first      uint64 // the lowest epoch that was counted
}

// countInstance adds to the tally of a lease's group if the lease is an instance.
func (g *groups) countInstance(l *lease, state LeaseState, more int32) {
	e := g.at(l.group)
	if e.service == "" || l.marks&tied != 0 && !l.packed.details().isInstance() {
		return
	}
	t := &e.instances
	g.withInstances -= int(min(t.all, 1))
	t.all += uint32(more)
	g.withInstances += int(min(t.all, 1))
	if state == Alive {
		t.alive += uint32(more)
	}
	if t.first == 0 || l.epoch < t.first {
		t.first = l.epoch
	}
}

// Instances returns how many instances of a service are in the state Alive, and how many it
// has in any state.
func (s *State) Instances(ns, service string) (alive, all int) {
	number, ok := s.groups.find(ns, service)
	if !ok {
		return 0, 0
	}
	t := s.groups.at(number).instances
	return int(t.alive), int(t.all)
}

// CountLiveServices returns how many services of all namespaces have an instance.
func (s *State) CountLiveServices() int { return s.groups.withInstances }

// ServiceTrace is evidence that a service has or had an instance.
type ServiceTrace struct {
	NS, Service string
	Epoch       uint64 // of that instance; lower is older
	Seen        int64  // when the instance ended, or the time of the last entry; Unix milliseconds
	Expired     bool   // the instance ended by expiry
	Failed      bool   // the instance left as failed
}

// LiveServices returns a trace of every service that has an instance, in no particular order.
// Its epoch is the lowest that this replica has seen since the service last had no lease.
func (s *State) LiveServices() []ServiceTrace {
	list := make([]ServiceTrace, 0, s.groups.withInstances)
	for i := range s.groups.list {
		if g := &s.groups.list[i]; g.instances.all > 0 {
			list = append(list, ServiceTrace{g.ns.name, g.service, g.instances.first, s.core.Wall, false, false})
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
			if c.Service != "" && c.details.isInstance() {
				list = append(list, ServiceTrace{c.NS, c.Service, c.Epoch, c.At, c.Cause == CauseExpired, c.Failed})
			}
		}
	}
	return list
}
