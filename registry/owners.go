package registry

import (
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

// overOwnerLimit reports whether a Grant would give its owner more leases or devices than it may
// have. A lease of the same owner that it takes over makes room.
func (s *State) overOwnerLimit(c *Grant) bool {
	if c.Spec.Owner == "" {
		return false
	}
	var old lease.Relations
	if slot, alive := s.leases.FindID(c.NS, c.ID); alive {
		old = s.leases.At(slot).Relations()
	}
	o, same := s.presence.Find(c.NS, c.Spec.Owner), old.Owner == c.Spec.Owner
	return c.OwnerLimit > 0 && o.Leases >= int(c.OwnerLimit) && !same ||
		c.Spec.IsDevice() && len(o.Devices) >= mail.MaxDevices && !(same && old.IsDevice())
}
