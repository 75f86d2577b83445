package presence

import "github.com/rollcall/rollcall/registry/lease"

// personalTally counts the personal leases of a group; see lease.IsPersonal.
type personalTally struct {
	leases, owners int
	others         map[*Owner]uint32 // how many leases of each owner are not personal; nil in most groups
}

// Recount follows a change that has made a lease of an owner personal, or the reverse.
func (t *Table) Recount(o *Owner, l *lease.Live) {
	g := &t.groups[l.Group]
	g.countLease(o, !l.IsPersonal(), -1)
	g.countLease(o, l.IsPersonal(), 1)
}

// countLease adds 1 or -1 to the leases of an owner.
func (g *group) countLease(o *Owner, isPersonal bool, more int) {
	tally := &g.personal
	if !isPersonal {
		g.leases = addCount(g.leases, o, more)
		tally.others = addCount(tally.others, o, more)
		return
	}

	had := int(g.leases[o] - tally.others[o])
	g.leases = addCount(g.leases, o, more)
	tally.leases += more
	tally.owners += min(had+more, 1) - min(had, 1)
}

// addCount changes the count of an owner, and returns the map, or nil if it is empty.
func addCount(counts map[*Owner]uint32, o *Owner, more int) map[*Owner]uint32 {
	if counts == nil {
		counts = make(map[*Owner]uint32)
	}

	counts[o] += uint32(more)
	if counts[o] == 0 {
		delete(counts, o)
	}
	if len(counts) == 0 {
		return nil
	}
	return counts
}
