package watch

import (
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// hides reports whether Filter.Personal keeps a lease, which may be nil, from the reader.
func (f *Filter) hides(l *lease.Lease) bool {
	return f.Personal && f.View != ViewOwners && l != nil && !l.IsPersonal()
}

// visiblePart returns a matching event without the lease that the filter hides, or e itself if it has
// none. A takeover or a new port can turn a personal lease into an instance, and back.
func (f *Filter) visiblePart(e *history.Event) *history.Event {
	switch {
	case f.hides(e.Before):
		arrival := *e
		arrival.Type = history.EventRegistered
		arrival.Before = nil
		arrival.EndRecord = nil
		arrival.OwnerLast = false
		return &arrival
	case f.hides(e.Lease):
		// Readers expect a lease with leaves_filter, so they get the one that they know.
		departure := *e
		departure.Lease = e.Before
		departure.Service = e.Before.Spec.Service
		departure.Epoch = e.Before.Epoch
		departure.OwnerFirst = false
		return &departure
	}
	return e
}
