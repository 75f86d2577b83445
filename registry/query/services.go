package query

import (
	"slices"

	"github.com/rollcall/rollcall/registry/lease"
)

// This file has the figures for monitoring. They are derived from the state: none is persisted
// or part of the digest.

// ServiceTrace is evidence that a service has or had an instance.
type ServiceTrace struct {
	NS, Service string
	Epoch       uint64 // of that instance; lower is older
	Seen        int64  // when the instance ended, or the time of the last entry; Unix milliseconds
	Expired     bool   // the instance ended by expiry
	Failed      bool   // the instance left as failed
	Job         bool   // the instance is a job, or all live ones are; see lease.Reader.JobInstances
	Pinged      bool   // the instance that has ended was pinged
}

// LiveServices returns a trace of every service that has an instance, in no particular order.
// Its epoch is the lowest that this replica has seen since the service last had no lease.
func (r *Reader) LiveServices() []ServiceTrace {
	list := make([]ServiceTrace, 0, r.leases.CountLiveServices())
	groups := r.leases.Groups()
	for i := range groups {
		if g := &groups[i]; g.Instances.All > 0 {
			list = append(list, ServiceTrace{
				NS:      g.NS(),
				Service: g.Service,
				Epoch:   g.Instances.First,
				Seen:    r.core.Wall,
				Job:     g.Instances.Jobs == g.Instances.All,
			})
		}
	}
	return list
}

// AppendEndedInstances appends a trace for every kept end record of an instance.
func (r *Reader) AppendEndedInstances(list []ServiceTrace) []ServiceTrace {
	list = slices.Grow(list, r.history.CountEnds())
	for end := range r.history.Ends() {
		if end.Service != "" && end.Details.IsInstance() {
			pinged := end.Details.Relations().Pinged
			job := pinged && end.Port == 0 && !end.Details.HasAddress()
			list = append(list, ServiceTrace{
				NS:      end.NS,
				Service: end.Service,
				Epoch:   end.Epoch,
				Seen:    end.At,
				Expired: end.Cause == lease.CauseExpired,
				Failed:  end.Failed,
				Job:     job,
				Pinged:  pinged,
			})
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
