package wire

import "time"

// Paths of presence.
const (
	PathOwners        = "/v1/owners"
	PathLookup        = "/v1/lookup"
	PathRegistrations = "/v1/registrations"
)

// Limits of presence.
const (
	MaxNames         = 1000 // owners or ids in one lookup or watch
	MaxRegistrations = 1000 // leases in one batch
	MaxDevices       = 1000 // of one owner
	MaxRecipients    = 1000 // owners, and leases without an owner, that one message to a service reaches

	MaxCloseGrace = time.Minute // Registration.LeaveOnCloseMS
)

// Parent names the lease with which a child lease ends.
type Parent struct {
	ID    string `json:"id"`
	Epoch uint64 `json:"epoch"`
}

// Registrations is the body of POST /v1/registrations.
type Registrations struct {
	Parent *Parent             `json:"parent,omitempty"` // of all leases
	Leases []NamedRegistration `json:"leases"`
}

// NamedRegistration is one lease of Registrations. It can name neither a lock nor a parent.
type NamedRegistration struct {
	ID string `json:"id"`
	Registration
}

// Registered is the response to Registrations.
type Registered struct {
	Leases   []RegisteredLease `json:"leases"` // in the order of the request
	Rejected int               `json:"rejected"`
	Revision uint64            `json:"revision"`
}

// RegisteredLease is the outcome for one lease of a batch: an epoch, or the code of the refusal.
type RegisteredLease struct {
	ID    string `json:"id"`
	Epoch uint64 `json:"epoch,omitempty"`
	TTLMS int64  `json:"ttl_ms,omitempty"`
	Code  Code   `json:"code,omitempty"`
}

// Presence says whether an owner is online.
type Presence struct {
	Owner  string `json:"owner"`
	Online bool   `json:"online"`
	// LastSeen is when an owner that is offline was last heard from. It is 0 while the owner is
	// online, and if the cluster does not know or remember the owner.
	LastSeen Time `json:"last_seen,omitempty"`
	// Status is StatusAway, StatusBusy or "". An invisible owner is not Online.
	Status string `json:"status,omitempty"`
}

// Owner is the response of GET /v1/owners/{owner}.
type Owner struct {
	NS string `json:"ns"`
	Presence
	Devices []Lease `json:"devices"` // by id; empty for the ticket of another owner
	// Waiting counts the messages to the owner that no device has acknowledged. It is 0 for a caller
	// that may not count the mail of every id.
	Waiting  int    `json:"waiting,omitempty"`
	Revision uint64 `json:"revision"`
}

// Lookup is the body of POST /v1/lookup. It names up to MaxNames owners and ids together.
type Lookup struct {
	Owners []string `json:"owners,omitempty"`
	IDs    []string `json:"ids,omitempty"`
}

// Found is the response to a Lookup, all as of one revision.
type Found struct {
	Owners   []Presence `json:"owners"` // in the order of the request
	Leases   []Lease    `json:"leases"` // the live ones, each once, in the order of the request
	Revision uint64     `json:"revision"`
}

// Views of a watch.
const (
	ViewLeases = "leases" // the default: a Snapshot, then an Event for each change of a lease
	ViewOwners = "owners" // an OwnersEvent whenever an owner comes online or goes offline
	ViewStatus = "status" // ViewOwners, with an event for each change of Presence.Status too
	ViewCount  = "count"  // a CountEvent whenever the numbers have changed
	ViewPeople = "people" // the people of a room, and then differences; only in sessions
)

// Types of the events of ViewOwners and ViewCount.
const (
	EventOwners = "owners"
	EventCount  = "count"
)

// OwnersEvent lists the owners whose presence changed at Revision.
type OwnersEvent struct {
	Revision uint64     `json:"revision"`
	Type     string     `json:"type"` // EventOwners
	Owners   []Presence `json:"owners"`
	// Snapshot is true in the first event of a watch that named no revision. It lists all owners.
	Snapshot bool `json:"snapshot,omitempty"`
}

// CountEvent has the numbers of a service or namespace at Revision. A watch begins with one, and
// skips numbers that change in quick succession.
type CountEvent struct {
	Revision uint64 `json:"revision"`
	Type     string `json:"type"` // EventCount
	Leases   int    `json:"leases"`
	Owners   int    `json:"owners"` // distinct owners of the service's leases, or online in the namespace
}

// Delivered is the response to a message for an owner or a service.
type Delivered struct {
	ID         string `json:"id"`
	Recipients int    `json:"recipients"`        // mailboxes of live leases that got it
	Skipped    int    `json:"skipped,omitempty"` // mailboxes that were full
	Duplicate  bool   `json:"duplicate"`
	Revision   uint64 `json:"revision"`
}
