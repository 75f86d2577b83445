package wire

// Types of events that are not about a single lease. A snapshot begins a watch, and a
// bookmark tells its progress while no lease changes.
const (
	EventSnapshot = "snapshot"
	EventBookmark = "bookmark"
)

// Event is one committed change of a lease. At is the time of the change, and Lease is the
// lease right after it. Lease.ExpiresInMS is computed from wall-clock times, so every node
// returns the same value.
type Event struct {
	Revision     uint64       `json:"revision"`
	Type         string       `json:"type"`
	NS           string       `json:"ns"`
	ID           string       `json:"id"`
	Service      string       `json:"service"`
	Epoch        uint64       `json:"epoch"`
	At           Time         `json:"at"`
	Lease        *Lease       `json:"lease,omitempty"`       // nil if the lease has ended
	Certificate  *Certificate `json:"certificate,omitempty"` // why a lease ended, if one did
	LeavesFilter bool         `json:"leaves_filter,omitempty"`
	Owner        string       `json:"owner,omitempty"`       // of Lease, or else of the lease that ended
	OwnerFirst   bool         `json:"owner_first,omitempty"` // Lease is the device with which its owner came online
	OwnerLast    bool         `json:"owner_last,omitempty"`  // the lease that ended was the last device of its owner
}

// Snapshot lists the leases that were alive at Revision. A watch begins with it if the
// client named no revision to begin after. It is sent in parts of at most MaxLimit leases,
// and More is true in all parts but the last.
type Snapshot struct {
	Revision uint64  `json:"revision"`
	Type     string  `json:"type"` // EventSnapshot
	Leases   []Lease `json:"leases"`
	More     bool    `json:"more"`
}

// Bookmark says that the watch has delivered all events up to Revision.
type Bookmark struct {
	Revision uint64 `json:"revision"`
	Type     string `json:"type"` // EventBookmark
	// StalenessMS is how old the data of the node may be, as in HeaderStaleness.
	StalenessMS *uint64 `json:"staleness_ms,omitempty"`
}

// EventPage is the answer to a long poll: the events after the revision that the client
// named, and the revision to name in the next request.
type EventPage struct {
	Events []Event `json:"events"`
	Next   uint64  `json:"next"`
}

// HistoryPage is the answer of GET /v1/leases/{id}/history, with the newest event first.
type HistoryPage struct {
	Events     []Event `json:"events"`
	NextCursor string  `json:"next_cursor,omitempty"`
	// EarlierEnds continues the last page with up to DefaultLimit ends whose events are no longer kept.
	// They are made from end records, and have no Lease.
	EarlierEnds []Event `json:"earlier_ends,omitempty"`
}
