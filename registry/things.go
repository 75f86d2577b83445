package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// This file has the facts by which a node tells people, devices, rooms, jobs and lone instances apart.

// OwnerTraits describes an owner.
type OwnerTraits struct {
	Presence
	// IsDevice says that its name is also the id of its lease, or was when it was last seen. Other owners are people.
	IsDevice bool
	Devices  int         // 0 while it is invisible
	Oldest   lease.Lease // of those devices
}

// OwnerTraits describes an owner, or returns false if the owner is not listed.
func (s *State) OwnerTraits(ns, name string) (OwnerTraits, bool) {
	o := s.owners.Find(ns, name)
	t := OwnerTraits{Presence: s.Presence(ns, name), IsDevice: o.IsDevice()}
	if t.Online {
		slot, _ := s.leases.FindEpoch(o.Devices[0])
		t.Devices, t.Oldest = len(o.Devices), s.leases.Copy(slot)
	}
	return t, t.Online || t.LastSeen != 0
}

// OwnersOfKind is Owners for only the devices, or only the people; see OwnerTraits.IsDevice.
func (s *State) OwnersOfKind(q OwnerQuery, devices bool) (names []string) {
	if q.Online {
		names = s.owners.Names(q.NS, q.Prefix, q.After, devices, true, q.Limit)
	}
	if q.Offline {
		names = append(names, s.owners.Names(q.NS, q.Prefix, q.After, devices, false, q.Limit)...)
	}

	slices.Sort(names)
	return names[:min(len(names), max(0, q.Limit))]
}

// CountOwners counts the listed devices, or the listed people, of a namespace.
func (s *State) CountOwners(ns string, devices bool) (online, offline int) {
	return s.owners.Listed(ns, devices, true), s.owners.Listed(ns, devices, false)
}

// Room returns how many people have a lease of a service, and a time since which somebody has had one. The
// service of a device's own lease is no room.
func (s *State) Room(ns, name string) (people int, since int64) {
	if number, ok := s.leases.FindGroup(ns, name); ok && name != "" {
		return s.owners.Room(number)
	}
	return 0, 0
}

// PeopleIn returns the names of the people that Room counts, in no order.
func (s *State) PeopleIn(ns, room string) []string {
	if number, ok := s.leases.FindGroup(ns, room); ok && room != "" {
		return s.owners.PeopleIn(number)
	}
	return nil
}

// ScanLoneIDs checks the next live leases of a namespace after an id, and returns those that have neither a service
// nor an owner. The next step continues after next, which is "" at the end.
func (s *State) ScanLoneIDs(ns, after string) (ids []string, next string) {
	const step = 4 * browseStep
	seen := 0
	s.leases.Visit(s.leases.SetOf(lease.ByNamespace, ns, "", ""), after, true, func(slot uint32, id string) bool {
		l := s.leases.At(slot)
		if g := s.leases.Group(l.Group); g.NS() == ns && g.Service == "" && l.Relations().Owner == "" {
			ids = append(ids, id)
		}
		if seen++; seen == step || len(ids) == browseStep {
			next = id
		}
		return next == ""
	})
	return ids, next
}

// PingedIdentities is PingedIDs for all namespaces.
func (s *State) PingedIdentities() (list []core.Identity) {
	for epoch := range s.leases.Pings() {
		ns, id, _ := s.leases.Holder(epoch)
		list = append(list, core.Identity{NS: ns, ID: id})
	}
	for c := range s.history.NewestPingedEnds() {
		if c.Died() {
			list = append(list, core.Identity{NS: c.NS, ID: c.ID})
		}
	}
	return list
}

// recallDevices recognizes the offline devices whose sightings were stored below DeviceRules, as far as their
// end records are kept.
func (s *State) recallDevices() error {
	for c := range s.history.Ends() {
		if o := s.owners.Find(c.NS, c.ID); o.WasSeen() && c.Details != "" && c.Details.Relations().Owner == c.ID {
			s.owners.RecallDevice(o, c.Revision)
		}
	}
	return nil
}

// LatestSpec returns the spec of the live lease of an id, or else that of its end record.
func (s *State) LatestSpec(ns, id string) (lease.Spec, bool) {
	if l, lives := s.leases.Get(ns, id); lives {
		return l.Spec, true
	}

	c, ended := s.history.EndRecord(ns, id)
	spec, _ := c.Spec()
	spec.Service = c.Service
	return spec, ended
}
