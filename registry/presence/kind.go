package presence

import "github.com/rollcall/rollcall/registry/lease"

// An owner is a device if its name is also the id of its lease, and a person otherwise. It stays what it was while it
// is offline. The service of a device's own lease groups devices, and any other service with owners is a room.

// group has the owners of the leases of one service.
type group struct {
	leases  map[*Owner]uint32 // how many each owner has
	devices int               // owners whose own lease is among them
	since   int64             // the earliest grant since it last had no owner

	personal personalTally
}

// IsDevice reports whether the owner is a device.
func (o *Owner) IsDevice() bool { return o.isDevice }

// WasSeenAsPerson reports whether the owner has a sighting, and that is not one of a device.
func (o *Owner) WasSeenAsPerson() bool { return o.WasSeen() && !o.seen.isDevice }

// RecallDevice notes that the own lease of an owner ended with a revision. That makes it a device, unless it has
// returned since.
func (t *Table) RecallDevice(o *Owner, revision uint64) {
	if len(o.Devices) == 0 && o.seen.revision == revision {
		o.isDevice = true
		t.relist(o)
	}
}

func (o *Owner) isOwnLease(l *lease.Live, ties *lease.Relations) bool {
	return ties.IsDevice() && l.ID() == o.name
}

// joinGroup counts a lease of an owner in the group of its service.
func (t *Table) joinGroup(o *Owner, l *lease.Live, ties *lease.Relations) {
	for int(l.Group) >= len(t.groups) {
		t.groups = append(t.groups, group{})
	}
	g := &t.groups[l.Group]
	if g.leases == nil {
		g.since = l.Granted
	}

	g.countLease(o, lease.IsPersonal(l.ID(), ties.Owner, l.Port), 1)
	g.since = min(g.since, l.Granted)
	if o.isOwnLease(l, ties) {
		g.devices++
		o.ownGroup = l.Group + 1
	}
}

// leaveGroup undoes joinGroup.
func (t *Table) leaveGroup(o *Owner, l *lease.Live, ties *lease.Relations) {
	g := &t.groups[l.Group]
	if o.isOwnLease(l, ties) {
		g.devices--
		o.ownGroup = 0
	}

	g.countLease(o, lease.IsPersonal(l.ID(), ties.Owner, l.Port), -1)
	if g.leases == nil {
		*g = group{}
	}
}

func (r *Reader) group(number uint32) group {
	if int(number) >= len(r.groups) {
		return group{}
	}
	return r.groups[number]
}

// InGroup returns how many distinct owners the leases of a group have.
func (r *Reader) InGroup(number uint32) int { return len(r.group(number).leases) }

// LeasesIn returns how many leases an owner has in a group.
func (t *Table) LeasesIn(number uint32, o *Owner) int { return int(t.group(number).leases[o]) }

// groupRoom returns how many owners of a group are in it as in a room, and since when it has had an owner.
func (r *Reader) groupRoom(number uint32) (people int, since int64) {
	g := r.group(number)
	return len(g.leases) - g.devices, g.since
}

// peopleInGroup returns the names of the owners that Room counts.
func (r *Reader) peopleInGroup(number uint32) (names []string) {
	for o := range r.group(number).leases {
		if o.ownGroup != number+1 {
			names = append(names, o.name)
		}
	}
	return names
}
