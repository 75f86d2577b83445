package lease

import "slices"

// ConsulMarker is in the meta of a service that was registered through the Consul API. It distinguishes
// the services of an agent, which are children of its machine, from room memberships.
var ConsulMarker = Pair{Key: "registered-by", Value: "consul"}

// IsNested reports whether the lease is a child that no agent has registered. Its service may be a room.
func (s *Spec) IsNested() bool {
	return s.IsChild() && !slices.Contains(s.Meta, ConsulMarker)
}

// IsNested is Spec.IsNested for a lease with these details and relations. It does not allocate.
func (d Details) IsNested(relations *Relations) bool {
	return relations.IsChild() && !d.Has(ByMeta, ConsulMarker.Key, ConsulMarker.Value)
}
