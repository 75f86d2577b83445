package leases

import "github.com/rollcall/rollcall/registry/core"

// The footprints without strings. TestUsageMatchesTheHeap in package registry checks them.
var (
	perLease   = core.Footprint{Disk: 90, Memory: 150} // with its deadline
	perPosting = core.Footprint{Memory: 14}
	perSet     = core.Footprint{Memory: 18}
	perGroup   = core.Footprint{Disk: 100, Memory: 250}
	perPing    = core.Footprint{Disk: 20, Memory: 80}
)

// Footprint returns the footprint of all leases, in constant time.
func (t *Table) Footprint() core.Footprint {
	return core.Text(t.packedBytes).Plus(
		perLease.Times(t.live),
		perPosting.Times(t.index.postings),
		perSet.Times(len(t.index.counts)),
		perGroup.Times(len(t.groups.list)-len(t.groups.free)),
		perPing.Times(len(t.pingedAt)),
	)
}

// repack replaces the packed string of a lease.
func (t *Table) repack(l *Lease, to *Content) {
	t.packedBytes -= len(l.Packed)
	l.Packed = Pack(l.ID(), l.Packed.Origin(), to)
	t.packedBytes += len(l.Packed)
}
