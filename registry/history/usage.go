package history

import "github.com/rollcall/rollcall/registry/core"

// List describes a list of records that registry.Retention limits.
type List struct {
	core.Footprint
	Count  int
	Weight uint64 // what counts towards its limit of bytes, if it has one
}

func (l *eventLog) usage() List {
	text := int(l.bytes - uint64(l.count)*eventRecord("").weight())
	footprint := perEvent.Times(l.count).Plus(core.Text(text))
	return List{Footprint: footprint, Count: l.count, Weight: l.bytes}
}

func (l *endList) usage() List {
	footprint := perEnd.Times(l.count).Plus(core.Text(l.textBytes))
	return List{Footprint: footprint, Count: l.count, Weight: l.weight()}
}

// The footprints without strings. TestUsageMatchesTheHeap in package registry checks them.
var (
	perEvent = core.Footprint{Disk: 32, Memory: 48}
	perEnd   = core.Footprint{Disk: 90, Memory: 520}
)

// Usage returns the size of the event log and of each list of end records, in constant time. The
// pinned end records are in no list.
func (r *Reader) Usage() (events List, ends [EndLists]List, pinned core.Footprint) {
	for i := range ends {
		ends[i] = r.ends.lists[i].usage()
	}
	pinned = perEnd.Times(len(r.ends.pinned)).Plus(core.Text(r.ends.pinnedBytes))
	return r.events.usage(), ends, pinned
}
