package wire

// PathLocks lists the locks of a namespace. A slash and a name lead to one lock.
const PathLocks = "/v1/locks"

// Limits of locks.
const (
	MaxLockName  = 90   // bytes of a lock's key; with a colon and a UUID it fits into an id
	MaxLockLimit = 1000 // holders of one lock
)

// ReasonLocked is the Problem.Reason of a registration with LockTry that would have to wait.
const ReasonLocked = "locked"

// The states of a lease that contends for a lock.
const (
	LockHeld    = "held"
	LockWaiting = "waiting"
)

// Turn is the response to GET /v1/leases/{id}/lock: whether a contender holds its lock.
type Turn struct {
	ID        string `json:"id"`
	Epoch     uint64 `json:"epoch"`
	LockState string `json:"lock_state"` // LockHeld or LockWaiting
}

// Lock is the response to GET /v1/locks/{name}. A lock that nobody uses is free.
type Lock struct {
	NS   string `json:"ns"`
	Name string `json:"name"` // its key
	// LockName is the name as its user wrote it, if that differs from the key and is known.
	LockName string `json:"lock_name,omitempty"`
	// Version differs whenever the holders, waiters or blocked slots do. It has no order, and is
	// 0 for a free lock.
	Version uint64        `json:"version"`
	Holders []Lease       `json:"holders"` // by epoch
	Waiters []Lease       `json:"waiters"` // the first ones, by epoch; DefaultLimit unless the request names a limit
	Waiting int           `json:"waiting"` // all waiters
	Blocked []BlockedSlot `json:"blocked"`
}

// BlockedSlot is a slot of a lock whose holder was evicted or replaced. It stays blocked until
// that holder must have stopped.
type BlockedSlot struct {
	ID       string `json:"id"`
	Epoch    uint64 `json:"epoch"`
	EndsInMS int64  `json:"ends_in_ms"`
}

// LocksPage is one page of GET /v1/locks.
type LocksPage struct {
	Locks      []LockSummary `json:"locks"` // by name
	NextCursor string        `json:"next_cursor,omitempty"`
}

// LockSummary is a lock that has holders, waiters or blocked slots.
type LockSummary struct {
	Name     string   `json:"name"`                // its key
	LockName string   `json:"lock_name,omitempty"` // as in Lock
	Holders  []string `json:"holders"`             // ids, by epoch
	Waiting  int      `json:"waiting"`
	Blocked  int      `json:"blocked"`
}
