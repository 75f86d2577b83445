package lease

import (
	"cmp"
	"slices"
)

// HoldStatus describes a hold that has held leases.
type HoldStatus struct {
	NS, Service string // Service "" for all of the namespace
	Held        int    // leases
	Reason      string // why it began
	SinceMS     uint64 // for how long it has lasted, in cluster time
	EndsMS      uint64 // time until it ends at the latest; 0 if it has ended
}

// Holds returns the holds that have held leases, sorted by namespace and service. now is a cluster
// time; see expiry.ClusterClock.ClusterNow.
func (r *Reader) Holds(now uint64) []HoldStatus {
	var list []HoldStatus
	for _, h := range r.holds {
		if held := r.heldUnder(h); held > 0 {
			list = append(list, HoldStatus{
				NS:      h.NS,
				Service: h.Service,
				Held:    held,
				Reason:  h.Reason,
				SinceMS: now - min(now, h.Since),
				EndsMS:  h.Ends - min(h.Ends, now),
			})
		}
	}

	slices.SortFunc(list, func(a, b HoldStatus) int {
		return cmp.Or(cmp.Compare(a.NS, b.NS), cmp.Compare(a.Service, b.Service))
	})
	return list
}

// HeldReason returns the reason of the hold under which a lease is held.
func (r *Reader) HeldReason(l *Live) string {
	if parent, alive := r.ParentOf(l); alive {
		l = r.At(parent)
	}

	g := r.Group(l.Group)
	if h := r.HoldOf(g.NS(), g.Service); h != nil {
		return h.Reason
	}
	return ""
}

// CountHeld returns the number of held leases, without children.
func (r *Reader) CountHeld() int {
	if len(r.holds) == 0 {
		return 0
	}
	return r.sumHeld()
}
