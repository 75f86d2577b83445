package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// This file has the facts by which a node tells people, devices, rooms, jobs and lone instances apart.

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
		if o := s.presence.Find(c.NS, c.ID); o.WasSeen() && c.Details != "" && c.Details.Relations().Owner == c.ID {
			s.presence.RecallDevice(o, c.Revision)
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
