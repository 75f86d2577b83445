package lease

import "slices"

// ConsulMarker is in the meta of a service that was registered through the Consul API. It distinguishes
// the services of an agent, which are children of its machine, from room memberships.
var ConsulMarker = Pair{Key: "registered-by", Value: "consul"}

// IsInstance reports whether the lease is an instance of a service: it has a service and no owner,
// and is not a child unless an agent registered it. The devices and room memberships of presence are
// not instances.
func (s *Spec) IsInstance() bool {
	if s.Service == "" || s.Owner != "" {
		return false
	}
	return !s.IsChild() || slices.Contains(s.Meta, ConsulMarker)
}

// IsInstance is Spec.IsInstance for a lease that has a service. It does not allocate.
func (d Details) IsInstance() bool {
	relations := d.Relations()
	return relations.Owner == "" && (!relations.IsChild() || d.Has(ByMeta, ConsulMarker.Key, ConsulMarker.Value))
}

// Instances counts the instances of a group; see Details.IsInstance.
type Instances struct {
	All, Alive      uint32
	Jobs, AliveJobs uint32 // of those, the pinged ones without an address or a port
	First           uint64 // the lowest epoch that was counted
}

// countInstance adds delta to the Instances of a lease's group if the lease is an instance.
func (g *groups) countInstance(l *Live, state State, delta int32) {
	group := g.Group(l.Group)
	if group.Service == "" {
		return
	}
	if l.HasRelations() && !l.Packed.Details().IsInstance() {
		return
	}

	counts := &group.Instances
	g.withInstances -= int(min(counts.All, 1))
	counts.All += uint32(delta)
	g.withInstances += int(min(counts.All, 1))
	if state == Alive {
		counts.Alive += uint32(delta)
	}

	isJob := l.IsPinged() && l.Port == 0 && !l.Packed.Details().HasAddress()
	if isJob {
		counts.Jobs += uint32(delta)
		if state == Alive {
			counts.AliveJobs += uint32(delta)
		}
	}

	if counts.First == 0 || l.Epoch < counts.First {
		counts.First = l.Epoch
	}
}

// CountLiveServices returns how many groups have an instance.
func (g *groups) CountLiveServices() int { return g.withInstances }

// Instances returns how many instances of a service are in the state Alive, and how many it
// has in any state.
func (r *Reader) Instances(ns, service string) (alive, all int) {
	number, ok := r.FindGroup(ns, service)
	if !ok {
		return 0, 0
	}
	counts := r.Group(number).Instances
	return int(counts.Alive), int(counts.All)
}

// JobInstances returns how many of the Instances of a service are jobs: pinged, and without an address or a port.
func (r *Reader) JobInstances(ns, service string) (alive, all int) {
	number, ok := r.FindGroup(ns, service)
	if !ok {
		return 0, 0
	}
	counts := r.Group(number).Instances
	return int(counts.AliveJobs), int(counts.Jobs)
}
