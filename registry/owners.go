package registry

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/mail"
)

// MaxDevices is how many devices an owner may have. It bounds the work of a message to it.
const MaxDevices = mail.MaxDevices

// owner is a person who has live leases, or whose last sighting is kept.
type owner struct {
	Identity
	leases  int
	devices []uint64 // epochs, rising
	seen    lastSeen
	choice  choice
}

// ownerTable holds the owners of all namespaces.
type ownerTable struct {
	byName    map[Identity]*owner
	sightings sightings
	unsettled []*owner // during an entry: their status may have to change
	steps     int      // during an entry: leases that leasesOf has visited
}

// nobody stands for an unknown owner. It is never changed.
var nobody = new(owner)

// find returns an owner, or nobody.
func (t *ownerTable) find(ns, name string) *owner {
	if o := t.byName[Identity{ns, name}]; o != nil {
		return o
	}
	return nobody
}

// ensure returns an owner, which it adds if it is unknown.
func (t *ownerTable) ensure(ns, name string) *owner {
	o := t.byName[Identity{ns, name}]
	if o == nil {
		o = &owner{Identity: Identity{ns, strings.Clone(name)}} // name may be part of a large packed string
		t.byName[o.Identity] = o
	}
	return o
}

func (s *State) dropIfUnused(o *owner) {
	if o.leases == 0 && o.seen.revision == 0 {
		s.changeChoice(o, choice{})
		delete(s.owners.byName, o.Identity)
	}
}

func (s *State) addOwned(l *lease, ties *Spec) {
	g := s.groups.at(l.group)
	o := s.owners.ensure(g.ns.name, ties.Owner)
	o.leases++
	if g.owners == nil {
		g.owners = make(map[*owner]uint32)
	}
	g.owners[o]++
	if ties.IsDevice() {
		i, _ := slices.BinarySearch(o.devices, l.epoch)
		if o.devices = slices.Insert(o.devices, i, l.epoch); len(o.devices) == 1 {
			g.ns.online++
		}
	}
}

func (s *State) removeOwned(l *lease, ties *Spec) {
	g := s.groups.at(l.group)
	o := s.owners.find(g.ns.name, ties.Owner)
	o.leases--
	if g.owners[o]--; g.owners[o] == 0 {
		delete(g.owners, o)
	}
	if i, isDevice := slices.BinarySearch(o.devices, l.epoch); isDevice {
		if o.devices = slices.Delete(o.devices, i, i+1); len(o.devices) == 0 {
			o.devices = nil
			g.ns.online--
		} else {
			s.owners.unsettled = append(s.owners.unsettled, o)
		}
	}
	s.dropIfUnused(o)
}

// overOwnerLimit reports whether a Grant would give its owner more leases or devices than it may
// have. A lease of the same owner that it takes over makes room.
func (s *State) overOwnerLimit(c *Grant) bool {
	if c.Spec.Owner == "" {
		return false
	}
	var old Spec
	if slot, alive := s.findID(c.NS, c.ID); alive {
		old = s.leases.at(slot).ties()
	}
	o, same := s.owners.find(c.NS, c.Spec.Owner), old.Owner == c.Spec.Owner
	return c.OwnerLimit > 0 && o.leases >= int(c.OwnerLimit) && !same ||
		c.Spec.IsDevice() && len(o.devices) >= MaxDevices && !(same && old.IsDevice())
}

// notePresence says in an event, which has been applied, whether an owner came, went or has another status.
func (s *State) notePresence(ev *Event) {
	var left string // the owner of the device that ended
	if ev.Certificate != nil && ev.Before.Spec.IsDevice() {
		left = ev.Before.Spec.Owner
		if o := s.owners.find(ev.NS, left); len(o.devices) == 0 {
			ev.OwnerLast, ev.LastSeen = true, o.seen.wall
		}
	}
	if ev.Type == EventRegistered || ev.Type == EventReplaced {
		spec := &ev.Lease.Spec
		ev.OwnerFirst = spec.IsDevice() && (spec.Owner != left || planted && s.core.Faults.TakeoverIsArrival) && len(s.owners.find(ev.NS, spec.Owner).devices) == 1
	}
	if ev.Before == nil || ev.Lease == nil {
		return
	}
	if was, is := &ev.Before.Spec, &ev.Lease.Spec; was.Person.Status != is.Person.Status && was.Owner == is.Owner && was.IsDevice() && is.IsDevice() {
		if o := s.owners.find(ev.NS, is.Owner); o.devices[0] == ev.Epoch {
			ev.OwnerStatus, ev.LastSeen = true, o.seen.wall
		}
	}
}

// Presence says whether an owner has a device, and is not invisible.
type Presence struct {
	Online   bool
	LastSeen int64  // Unix milliseconds; 0 while the owner is online, or if it is not known
	Status   Status // with Online
}

// Presence returns the presence of an owner.
func (s *State) Presence(ns, name string) Presence {
	o := s.owners.find(ns, name)
	if len(o.devices) > 0 {
		if status := s.personAt(o.devices[0]).Status; status != StatusInvisible {
			return Presence{Online: true, Status: status}
		}
	}
	return Presence{LastSeen: o.seen.wall}
}

// OwnerLeases returns how many leases an owner has.
func (s *State) OwnerLeases(ns, name string) int { return s.owners.find(ns, name).leases }

// Devices returns the devices of an owner, oldest first.
func (s *State) Devices(ns, name string) []Lease {
	var devices []Lease
	for _, epoch := range s.owners.find(ns, name).devices {
		slot, _ := s.findEpoch(epoch)
		devices = append(devices, s.leaseCopy(slot))
	}
	return devices
}

// Count has the numbers of a service or a namespace.
type Count struct{ Leases, Owners int }

// Count returns how many leases a service has, and how many distinct owners they have. With the
// service "" it counts the leases of the namespace, and the owners that are online.
func (s *State) Count(ns, service string) Count {
	if service == "" {
		if n := s.groups.namespaces[ns]; n != nil {
			return Count{int(n.leases), int(n.online)}
		}
	} else if number, ok := s.groups.find(ns, service); ok {
		g := s.groups.at(number)
		return Count{int(g.leases), len(g.owners)}
	}
	return Count{}
}
