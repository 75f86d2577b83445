package query

import (
	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/lease"
)

// This file has the facts by which a node tells people, devices, rooms, jobs and lone instances apart.

// ScanLoneIDs checks the next live leases of a namespace after an id, and returns those that have neither a service
// nor an owner. The next step continues after next, which is "" at the end.
func (r *Reader) ScanLoneIDs(ns, after string) (ids []string, next string) {
	const step = 4 * browseStep
	seen := 0
	all := r.leases.SetOf(lease.ByNamespace, ns, "", "")
	r.leases.Visit(all, after, true, func(slot uint32, id string) bool {
		l := r.leases.At(slot)
		g := r.leases.Group(l.Group)
		if g.NS() == ns && g.Service == "" && l.Relations().Owner == "" {
			ids = append(ids, id)
		}

		seen++
		if seen == step || len(ids) == browseStep {
			next = id
		}
		return next == ""
	})
	return ids, next
}

// PingedIDs returns the ids of a namespace that have a pinged lease, or whose last pinged lease died.
func (r *Reader) PingedIDs(ns string) (ids []string) {
	for epoch := range r.leases.PingedIn(ns) {
		_, id, _ := r.leases.Holder(epoch)
		ids = append(ids, id)
	}
	for end := range r.history.NewestPingedEnds(ns) {
		if end.Died() {
			ids = append(ids, end.ID)
		}
	}
	return ids
}

// LatestSpec returns the spec of the live lease of an id, or else that of its end record.
func (r *Reader) LatestSpec(ns, id string) (lease.Spec, bool) {
	if l, alive := r.leases.Get(ns, id); alive {
		return l.Spec, true
	}

	end, ended := r.history.EndRecord(ns, id)
	spec, _ := end.Spec()
	spec.Service = end.Service
	return spec, ended
}

// IsClosedToTickets reports whether an id has a lease that no ticket could have registered. Without
// a live lease, the newest end record decides, because it has the meta and the id keeps its mail.
func (r *Reader) IsClosedToTickets(ns, id string) bool {
	if slot, alive := r.leases.FindID(ns, id); alive {
		l := r.leases.At(slot)
		return !l.IsPersonal() || !l.ByTicket()
	}

	ended, known := r.history.EndRecord(ns, id)
	owner := ended.Details.Relations().Owner
	return known && (!lease.IsPersonal(id, owner, ended.Port) || !ticketid.Matches(id, owner))
}
