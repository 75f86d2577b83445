package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

// noteSighting records that a device is ending, or turning invisible, with the current revision. One that
// expires was last heard from at its last renewal, which may be before another device of the owner left.
func (s *State) noteSighting(device *lease.Lease, cause lease.Cause) {
	o, isOwn := s.owners.Find(device.NS, device.Spec.Owner), device.ID == device.Spec.Owner && s.core.Rules >= core.DeviceRules
	switch {
	case device.Spec.Person.Status == lease.StatusInvisible:
		s.owners.SightInvisible(o, isOwn)
	case cause == lease.CauseExpired:
		s.owners.Sight(o, device.RenewedAt, isOwn)
	default:
		s.owners.Sight(o, s.core.Wall, isOwn)
	}
}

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
	o, same := s.owners.Find(c.NS, c.Spec.Owner), old.Owner == c.Spec.Owner
	return c.OwnerLimit > 0 && o.Leases >= int(c.OwnerLimit) && !same ||
		c.Spec.IsDevice() && len(o.Devices) >= mail.MaxDevices && !(same && old.IsDevice())
}

// notePresence says in an event, which has been applied, whether an owner came, went or has another status.
func (s *State) notePresence(ev *history.Event) {
	var left string // the owner of the device that ended
	if ev.EndRecord != nil && ev.Before.Spec.IsDevice() {
		left = ev.Before.Spec.Owner
		if o := s.owners.Find(ev.NS, left); len(o.Devices) == 0 {
			ev.OwnerLast, ev.LastSeen = true, o.LastSeen()
		}
	}
	if ev.Type == history.EventRegistered || ev.Type == history.EventReplaced {
		spec := &ev.Lease.Spec
		ev.OwnerFirst = spec.IsDevice() && spec.Owner != left && len(s.owners.Find(ev.NS, spec.Owner).Devices) == 1
	}
	if ev.Before == nil || ev.Lease == nil {
		return
	}
	if was, is := &ev.Before.Spec, &ev.Lease.Spec; was.Person.Status != is.Person.Status && was.Owner == is.Owner && was.IsDevice() && is.IsDevice() {
		if o := s.owners.Find(ev.NS, is.Owner); o.Devices[0] == ev.Epoch {
			ev.OwnerStatus, ev.LastSeen = true, o.LastSeen()
		}
	}
}

// Presence says whether an owner has a device, and is not invisible.
type Presence struct {
	Online   bool
	LastSeen int64        // Unix milliseconds; 0 while the owner is online, or if it is not known
	Status   lease.Status // with Online
}

// Presence returns the presence of an owner.
func (s *State) Presence(ns, name string) Presence {
	o := s.owners.Find(ns, name)
	if len(o.Devices) > 0 {
		if status := s.statusAt(o.Devices[0]); status != lease.StatusInvisible {
			return Presence{Online: true, Status: status}
		}
	}
	return Presence{LastSeen: o.LastSeen()}
}

// OwnerQuery selects a page of owners.
type OwnerQuery struct {
	NS, Prefix      string
	After           string // only names after this one
	Online, Offline bool   // the kinds to list, as Presence tells them apart
	Limit           int
}

// Owners returns the names of the selected owners, in order. An offline owner is listed as long as it
// has a Presence.LastSeen. The work is proportional to the limit.
func (s *State) Owners(q OwnerQuery) (names []string) {
	names = append(s.OwnersOfKind(q, false), s.OwnersOfKind(q, true)...)
	slices.Sort(names)
	return names[:min(len(names), max(0, q.Limit))]
}

// OwnerLeases returns how many leases an owner has.
func (s *State) OwnerLeases(ns, name string) int { return s.owners.Find(ns, name).Leases }

// Devices returns the devices of an owner, oldest first.
func (s *State) Devices(ns, name string) []lease.Lease {
	var devices []lease.Lease
	for _, epoch := range s.owners.Find(ns, name).Devices {
		slot, _ := s.leases.FindEpoch(epoch)
		devices = append(devices, s.leases.Copy(slot))
	}
	return devices
}

// Count has the numbers of a service or a namespace.
type Count struct{ Leases, Owners int }

// Count returns how many leases a service has, and how many distinct owners they have. With the
// service "" it counts the leases of the namespace, and the owners that are online.
func (s *State) Count(ns, service string) Count {
	if service == "" {
		return Count{int(s.leases.TallyOf(ns, "").Leases), s.owners.Online(ns)}
	}
	if number, ok := s.leases.FindGroup(ns, service); ok {
		return Count{int(s.leases.Group(number).Leases), s.owners.InGroup(number)}
	}
	return Count{}
}
