package history

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// EventType names a change of the registry.
type EventType uint8

// The types of events. Their names are those of GET /v1/watch (docs/openapi.yaml).
const (
	EventRegistered EventType = iota + 1
	EventUpdated
	EventDraining
	EventHeld
	EventReleased
	EventLeft
	EventExpired
	EventEvicted
	EventReplaced
)

var eventNames = [...]string{"", "registered", "updated", "draining", "held", "released", "left", "expired", "evicted", "replaced"}

// String returns the name of the type.
func (t EventType) String() string { return core.NameOf(eventNames[:], t) }

// ParseEventType returns the type of that name.
func ParseEventType(name string) (EventType, bool) {
	i := slices.Index(eventNames[:], name)
	return EventType(max(i, 0)), i > 0
}

// Event is one committed change of a lease. The revisions of events rise, with gaps
// where mailboxes changed in between.
type Event struct {
	Revision  uint64
	Type      EventType
	NS, ID    string
	Service   string
	Epoch     uint64
	At        int64            // Unix milliseconds
	Lease     *lease.Lease     // the lease after the event, nil if none is live
	Before    *lease.Lease     // the lease before the event, nil with EventRegistered
	EndRecord *lease.EndRecord // of the lease that the event ended, or nil

	OwnerFirst  bool  // Lease is a device, and its owner had none
	OwnerLast   bool  // the device Before ended, and its owner has no other
	OwnerStatus bool  // the owner of Lease has another status; of the events of such a change, one has this
	LastSeen    int64 // with OwnerLast or OwnerStatus: presence.Presence.LastSeen of that owner
}

// Followed returns how an event looks to followers, to whom an invisible owner is offline:
//   - came: the owner of Lease has come online.
//   - went: the owner of Before has gone offline.
//   - changed: the owner of Lease stays online with another status.
func (ev *Event) Followed() (came, went, changed bool) {
	isVisible := (ev.OwnerFirst || ev.OwnerStatus) && ev.Lease.Spec.Person.Status != lease.StatusInvisible
	wasVisible := (ev.OwnerLast || ev.OwnerStatus) && ev.Before.Spec.Person.Status != lease.StatusInvisible
	if ev.OwnerStatus && isVisible && wasVisible {
		return false, false, true
	}
	return isVisible, wasVisible, false
}

// eventTypeOf returns the type of the event that ends a lease with this cause.
func eventTypeOf(cause lease.Cause) EventType {
	return [...]EventType{
		lease.CauseExpired:  EventExpired,
		lease.CauseLeft:     EventLeft,
		lease.CauseEvicted:  EventEvicted,
		lease.CauseReplaced: EventReplaced,
	}[cause]
}

// cause returns why the lease of an event of this type ended, 0 if it did not.
func (t EventType) cause() lease.Cause {
	switch t {
	case EventExpired:
		return lease.CauseExpired
	case EventLeft:
		return lease.CauseLeft
	case EventEvicted:
		return lease.CauseEvicted
	case EventReplaced:
		return lease.CauseReplaced
	}
	return 0
}
