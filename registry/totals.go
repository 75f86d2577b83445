package registry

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
	Job         bool   // the instance is a job, or all live ones are; see JobInstances
	Pinged      bool   // the instance that has ended was pinged
}

// LiveServices returns a trace of every service that has an instance, in no particular order.
// Its epoch is the lowest that this replica has seen since the service last had no lease.
func (s *State) LiveServices() []ServiceTrace {
	list := make([]ServiceTrace, 0, s.leases.CountLiveServices())
	groups := s.leases.Groups()
	for i := range groups {
		if g := &groups[i]; g.Instances.All > 0 {
			list = append(list, ServiceTrace{g.NS(), g.Service, g.Instances.First, s.core.Wall, false, false, g.Instances.Jobs == g.Instances.All, false})
		}
	}
	return list
}

// AppendEndedInstances appends a trace for every kept end record of an instance.
func (s *State) AppendEndedInstances(list []ServiceTrace) []ServiceTrace {
	list = slices.Grow(list, s.history.CountEnds())
	for c := range s.history.Ends() {
		if c.Service != "" && c.Details.IsInstance() {
			pinged := c.Details.Relations().Pinged
			job := pinged && c.Port == 0 && !c.Details.HasAddress()
			list = append(list, ServiceTrace{c.NS, c.Service, c.Epoch, c.At, c.Cause == lease.CauseExpired, c.Failed, job, pinged})
		}
	}
	return list
}
