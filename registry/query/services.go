package query

import (
	"slices"

	"github.com/rollcall/rollcall/registry/lease"
)

// This file has the figures for monitoring. They are derived from the reader: none is persisted
// or part of the digest.

// ServiceTrace is evidence that a service has or had an instance.
type ServiceTrace struct {
	NS, Service string
	Epoch       uint64 // of that instance; lower is older
	Seen        int64  // when the instance ended, or the time of the last entry; Unix milliseconds
	Expired     bool   // the instance ended by expiry
	Failed      bool   // the instance left as failed
	Job         bool   // the instance is a job, or all live ones are; see JobInstances
	Pinged      bool   // the instance that has ended was pinged
}

// LiveServices returns a trace of every service that has an instance, in no particular order.
// Its epoch is the lowest that this replica has seen since the service last had no lease.
func (r *Reader) LiveServices() []ServiceTrace {
	list := make([]ServiceTrace, 0, r.leases.CountLiveServices())
	groups := r.leases.Groups()
	for i := range groups {
		if g := &groups[i]; g.Instances.All > 0 {
			list = append(list, ServiceTrace{g.NS(), g.Service, g.Instances.First, r.core.Wall, false, false, g.Instances.Jobs == g.Instances.All, false})
		}
	}
	return list
}

// AppendEndedInstances appends a trace for every kept end record of an instance.
func (r *Reader) AppendEndedInstances(list []ServiceTrace) []ServiceTrace {
	list = slices.Grow(list, r.history.CountEnds())
	for c := range r.history.Ends() {
		if c.Service != "" && c.Details.IsInstance() {
			pinged := c.Details.Relations().Pinged
			job := pinged && c.Port == 0 && !c.Details.HasAddress()
			list = append(list, ServiceTrace{c.NS, c.Service, c.Epoch, c.At, c.Cause == lease.CauseExpired, c.Failed, job, pinged})
		}
	}
	return list
}

// ServiceCount says how many leases of a service there are.
type ServiceCount struct {
	Service               string
	Alive, Draining, Held int
	Revision              uint64 // of the last change
	Owners                int    // distinct owners of the leases
	Tickets               int    // how many of the leases are those of tickets
}

// Services counts the leases of each service of a namespace, by name: of those whose
// names come after one, at most limit. Leases without a service are not counted.
func (r *Reader) Services(ns, after string, limit int) (list []ServiceCount) {
	r.leases.VisitServices(ns, after, func(number uint32) bool {
		if len(list) >= limit {
			return false
		}
		g := r.leases.Group(number)
		list = append(list, ServiceCount{
			Service: g.Service, Alive: int(g.ByState[lease.Alive]), Draining: int(g.ByState[lease.Draining]),
			Held: int(g.ByState[lease.Held]), Revision: g.Revision, Owners: r.presence.InGroup(number), Tickets: int(g.Tickets),
		})
		return true
	})
	return list
}
