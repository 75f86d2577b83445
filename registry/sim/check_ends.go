package sim

import "github.com/rollcall/rollcall/registry/lease"

// EndShareRules is the rules level from which visits give way before deaths.
const endShareRules = 4

// mayForget reports whether the end record of an epoch may be gone, because the seed keeps few.
func (g *oracle) mayForget(epoch uint64) bool {
	l := g.leaseOf(epoch)
	return g.w.options.EndRecords > 0 && l != nil && !l.live
}

// checkEnds checks that an entry has dropped no death of a service while the end of a device or
// a contender is kept. A death may go with a later end of its id.
func (g *oracle) checkEnds(n *node) {
	if g.w.options.EndRecords == 0 {
		return
	}
	var lost *leaseModel
	kept, visits := 0, 0
	last := make(map[string]uint64) // by id, the epoch that ended last
	for i := range g.leases {
		if l := &g.leases[i]; !l.live {
			last[l.id] = l.epoch
		}
	}
	for i := range g.leases {
		l := &g.leases[i]
		if l.live || l.forgotten || l.spec.IsChild() {
			continue
		}
		if _, has := n.replica.History().EndRecordOf(l.epoch); has {
			if kept++; l.spec.Owner != "" || l.limit > 0 {
				visits++
			}
			continue
		}
		l.forgotten = true
		g.w.report.DroppedEnds++
		died := l.cause == lease.CauseExpired || l.cause == lease.CauseEvicted
		hasOwnShare := l.spec.Service != "" && l.spec.Owner == "" && !l.spec.IsNested()
		isLatestPlainLease := l.limit == 0 && last[l.id] == l.epoch
		if died && hasOwnShare && isLatestPlainLease {
			lost = l
		}
	}
	switch {
	case lost != nil && visits > 0 && g.rules >= endShareRules:
		g.w.fail("certificate: the death of epoch %d is dropped, and %d visits are kept", lost.epoch, visits)
	case kept > int(g.w.options.EndRecords) && !n.replica.Cascading():
		g.w.fail("certificate: %d end records are kept", kept)
	}
}
