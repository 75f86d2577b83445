package wire

// Paths of the lists that include what has ended.
const (
	PathInstances = "/v1/instances"
	PathEvents    = "/v1/events"
	PathSearch    = "/v1/search"
)

// MaxSearch is the longest text of a search, in bytes.
const MaxSearch = 512

// Instance is an id with its live or last lease, and its recent past.
type Instance struct {
	ID       string   `json:"id"`
	Service  string   `json:"service"`
	State    string   `json:"state"` // alive, draining, critical, held, left, failed, expired or evicted
	Epoch    uint64   `json:"epoch"`
	TTLMS    int64    `json:"ttl_ms"`
	Address  string   `json:"address,omitempty"`
	Port     int      `json:"port,omitempty"`
	Tags     []string `json:"tags,omitempty"`
	Owner    string   `json:"owner,omitempty"`
	Parent   string   `json:"parent,omitempty"`   // id
	Children int      `json:"children,omitempty"` // live ones
	Pinged   bool     `json:"pinged,omitempty"`
	Flapping bool     `json:"flapping,omitempty"`

	HeldReason  string       `json:"held_reason,omitempty"`
	Check       *Check       `json:"check,omitempty"`
	Certificate *Certificate `json:"certificate,omitempty"` // of the last kept end, even if the id is alive again

	Periods   []Period `json:"periods"`              // the newest within the window, oldest first
	KeptSince Time     `json:"kept_since,omitempty"` // set if earlier periods were left out
}

// Period is a time that an id spent in one state.
type Period struct {
	State string `json:"state"` // alive, draining, critical or held
	From  Time   `json:"from"`
	To    Time   `json:"to,omitempty"`    // left out while it lasts
	Cause string `json:"cause,omitempty"` // left, failed, expired, evicted or replaced, if the lease ended at To
}

// Instances is the response to GET /v1/instances.
type Instances struct {
	Window    Window         `json:"window"`
	Instances []Instance     `json:"instances"` // one page: those that need attention first
	Total     int            `json:"total"`
	States    map[string]int `json:"states"` // the ids in each Instance.State, listed or not
}

// Events is the response to GET /v1/events.
type Events struct {
	Events     []Event `json:"events"` // the newest first
	NextCursor string  `json:"next_cursor,omitempty"`
	// KeptSince is set if earlier events were dropped. Before it, the list has only the ends of
	// leases whose end records are kept.
	KeptSince Time `json:"kept_since,omitempty"`
}

// Match is one result of a search.
type Match struct {
	Kind  string `json:"kind"` // what matched: id, service, owner, address, tag, mailbox or lock
	Text  string `json:"text"` // its whole value
	Exact bool   `json:"exact"`
	NS    string `json:"ns"`

	// The lease, for the kinds id, owner, address and tag.
	ID      string `json:"id,omitempty"`
	Service string `json:"service,omitempty"`
	State   string `json:"state,omitempty"` // as in Instance
	Address string `json:"address,omitempty"`
	Port    int    `json:"port,omitempty"`
	Pinged  bool   `json:"pinged,omitempty"`

	LockName string `json:"lock_name,omitempty"` // of a lock or a contender, if it differs from the lock's key
	Machine  string `json:"machine,omitempty"`   // if the lease is that of a machine's agent
}

// Matches is the response to GET /v1/search.
type Matches struct {
	Matches []Match `json:"matches"` // exact ones first
	Total   int     `json:"total"`   // with those that are not listed
}
