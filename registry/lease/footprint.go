package lease

import "github.com/rollcall/rollcall/registry/core"

// The footprints without strings. TestUsageMatchesTheHeap in package registry checks them.
var (
	perLease   = core.Footprint{Disk: 90, Memory: 150} // with its deadline
	perPosting = core.Footprint{Memory: 14}
	perSet     = core.Footprint{Memory: 18}
	perGroup   = core.Footprint{Disk: 100, Memory: 250}
	perChild   = core.Footprint{Memory: 110}
	perPing    = core.Footprint{Disk: 20, Memory: 80}
)

// Footprint returns the footprint of all leases, in constant time.
func (r *Reader) Footprint() core.Footprint {
	return core.Text(r.packedBytes).Plus(
		perLease.Times(r.live),
		perPosting.Times(r.index.postings),
		perSet.Times(len(r.index.counts)),
		perGroup.Times(len(r.groups.list)-len(r.groups.free)),
		perPing.Times(len(r.pingedAt)),
		perChild.Times(r.children.keys.Len()),
	)
}
