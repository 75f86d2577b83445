package query

import (
	"github.com/rollcall/rollcall/registry/lease"
)

// ServiceCount says how many leases of a service there are.
type ServiceCount struct {
	Service               string
	Alive, Draining, Held int
	Revision              uint64 // of the last change
	Owners                int    // distinct owners of the leases
	Tickets               int    // how many of the leases belong to tickets
}

// Services counts the leases of each service of a namespace, in the order of their names. It returns at
// most limit services whose names come after a name. Leases without a service are not counted.
func (r *Reader) Services(ns, after string, limit int) (list []ServiceCount) {
	r.leases.VisitServices(ns, after, func(number uint32) bool {
		if len(list) >= limit {
			return false
		}

		g := r.leases.Group(number)
		list = append(list, ServiceCount{
			Service:  g.Service,
			Alive:    int(g.ByState[lease.Alive]),
			Draining: int(g.ByState[lease.Draining]),
			Held:     int(g.ByState[lease.Held]),
			Revision: g.Revision,
			Owners:   r.presence.InGroup(number),
			Tickets:  int(g.Tickets),
		})
		return true
	})
	return list
}
