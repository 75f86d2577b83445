package registry

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/leases"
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
	inGroup   []map[*owner]uint32 // by the number of a group: its leases by owner
	online    map[string]int      // by namespace: owners with a device
	unsettled []*owner            // during an entry: their status may have to change
	steps     int                 // during an entry: leases that leasesOf has visited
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

// countInGroup returns how many distinct owners the leases of a group have.
func (t *ownerTable) countInGroup(group uint32) int {
	if int(group) >= len(t.inGroup) {
		return 0
	}
	return len(t.inGroup[group])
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

func (s *State) addOwned(l *leases.Lease, ties *leases.Ties) {
	g := s.leases.Group(l.Group)
	o := s.owners.ensure(g.NS(), ties.Owner)
	o.leases++
	t := &s.owners
	if missing := int(l.Group) + 1 - len(t.inGroup); missing > 0 {
		t.inGroup = append(t.inGroup, make([]map[*owner]uint32, missing)...)
	}
	if t.inGroup[l.Group] == nil {
		t.inGroup[l.Group] = make(map[*owner]uint32)
	}
	t.inGroup[l.Group][o]++
	if ties.IsDevice() {
		i, _ := slices.BinarySearch(o.devices, l.Epoch)
		if o.devices = slices.Insert(o.devices, i, l.Epoch); len(o.devices) == 1 {
			t.online[o.NS]++
		}
	}
}

func (s *State) removeOwned(l *leases.Lease, ties *leases.Ties) {
	g := s.leases.Group(l.Group)
	o := s.owners.find(g.NS(), ties.Owner)
	o.leases--
	t := &s.owners
	inGroup := t.inGroup[l.Group]
	if inGroup[o]--; inGroup[o] == 0 {
		if delete(inGroup, o); len(inGroup) == 0 {
			t.inGroup[l.Group] = nil
		}
	}
	if i, isDevice := slices.BinarySearch(o.devices, l.Epoch); isDevice {
		if o.devices = slices.Delete(o.devices, i, i+1); len(o.devices) == 0 {
			o.devices = nil
			if t.online[o.NS]--; t.online[o.NS] == 0 {
				delete(t.online, o.NS)
			}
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
	var old leases.Ties
	if slot, alive := s.leases.FindID(c.NS, c.ID); alive {
		old = s.leases.At(slot).Ties()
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
		if status := s.statusAt(o.devices[0]); status != StatusInvisible {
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
		slot, _ := s.leases.FindEpoch(epoch)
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
		return Count{int(s.leases.TallyOf(ns, "").Leases), s.owners.online[ns]}
	}
	if number, ok := s.leases.FindGroup(ns, service); ok {
		return Count{int(s.leases.Group(number).Leases), s.owners.countInGroup(number)}
	}
	return Count{}
}
