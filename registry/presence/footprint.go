package presence

import "github.com/rollcall/rollcall/registry/core"

// The footprints with a name of 40 bytes. TestUsageMatchesTheHeap in package registry checks them.
var (
	perOwner    = core.Footprint{Memory: 340}
	perLastSeen = core.Footprint{Disk: 130, Memory: 40} // in addition
)

// PresentFootprint returns the footprint of the owners that have leases.
func (r *Reader) PresentFootprint() core.Footprint { return perOwner.Times(r.present) }

// LastSeenFootprint returns the number of last-seen times, and their footprint with the owners that have nothing else.
func (r *Reader) LastSeenFootprint() (count int, size core.Footprint) {
	count = r.lastSeen.all.Len()
	return count, perLastSeen.Times(count).Plus(perOwner.Times(len(r.byName) - r.present))
}
