package presence

import "github.com/rollcall/rollcall/registry/lease"

// group has the owners of the leases of one service.
type group struct {
	leases  map[*Owner]uint32 // how many each owner has
	devices int               // owners whose own lease is among them
	since   int64             // the earliest grant since it last had no owner

	personal personalTally
}

func (o *Owner) isOwnLease(l *lease.Live, relations *lease.Relations) bool {
	return relations.IsDevice() && l.ID() == o.name
}

// joinGroup counts a lease of an owner in the group of its service.
func (t *Table) joinGroup(o *Owner, l *lease.Live, relations *lease.Relations) {
	for int(l.Group) >= len(t.groups) {
		t.groups = append(t.groups, group{})
	}
	g := &t.groups[l.Group]
	if g.leases == nil {
		g.since = l.Granted
	}

	g.countLease(o, lease.IsPersonal(l.ID(), relations.Owner, l.Port), 1)
	g.since = min(g.since, l.Granted)
	if o.isOwnLease(l, relations) {
		g.devices++
		o.ownGroup = l.Group + 1
	}
}

// leaveGroup undoes joinGroup.
func (t *Table) leaveGroup(o *Owner, l *lease.Live, relations *lease.Relations) {
	g := &t.groups[l.Group]
	if o.isOwnLease(l, relations) {
		g.devices--
		o.ownGroup = 0
	}

	g.countLease(o, lease.IsPersonal(l.ID(), relations.Owner, l.Port), -1)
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

// leasesIn returns how many leases an owner has in a group.
func (r *Reader) leasesIn(number uint32, o *Owner) int { return int(r.group(number).leases[o]) }
