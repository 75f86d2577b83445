package wire

import "encoding/json"

// Paths of the routes that agents use.
const (
	PathCatalog        = "/v1/catalog"
	PathCatalogNodes   = "/v1/catalog/nodes"
	PathCatalogServers = "/v1/catalog/servers"
	PathCatalogRelay   = "/v1/catalog/relay"
)

// Limits of what an agent sends.
const (
	// MaxCatalogBody is the size of a NodeUpdate or Relay, in bytes of JSON, that every node takes
	// whatever its MaxBody is.
	MaxCatalogBody = 512 << 10
	// MaxNodeRecords is how many records a node may have, and a NodeUpdate may name.
	MaxNodeRecords = 2048
)

// MaxCatalogServers is how many servers CatalogServers names.
const MaxCatalogServers = 16

// CatalogServers is the response to GET /v1/catalog/servers.
type CatalogServers struct {
	ClusterID string   `json:"cluster_id"`
	Servers   []string `json:"servers"` // HOST:PORT of the nodes that run; voters first
	// LocalAddr and RemoteAddr are the ends of the request's connection as the node sees them. They
	// tell a client whether a proxy is in between.
	LocalAddr  string `json:"local_addr"`
	RemoteAddr string `json:"remote_addr"`
}

// Catalog is a page of GET /v1/catalog.
//
// Without the parameter "after", the pages list everything; "cursor" continues. Later pages may be
// newer than the first, whose Revision they repeat, and the changes after that revision bring all
// entries to the same state.
//
// With "after", a page has the changes after that revision in order, and "wait_ms" waits for one. The
// next request continues after Revision, also if the page is empty, which it may be before the wait
// is over. A transaction is whole only when More is false. A revision
// that is too old, or from before a restore, gets the problem "compacted".
type Catalog struct {
	Revision uint64 `json:"revision"`
	// FirstRevision is where the revisions last jumped: at the bootstrap, a restore, or the start of a sole voter.
	FirstRevision uint64         `json:"first_revision"`
	Datacenter    string         `json:"datacenter"`
	SharedNode    string         `json:"shared_node"`
	Entries       []CatalogEntry `json:"entries"`
	More          bool           `json:"more"`
	NextCursor    string         `json:"next_cursor,omitempty"`
}

// CatalogEntry is the state of a registration, if it has a Key, or else of a lease that offers a
// service or that an agent holds. With neither Record nor Lease it says that this is gone.
type CatalogEntry struct {
	Key      string          `json:"key,omitempty"`
	ID       string          `json:"id,omitempty"`
	Revision uint64          `json:"revision"`
	Epoch    uint64          `json:"epoch,omitempty"`
	Record   json.RawMessage `json:"record,omitempty"`
	Lease    *CatalogLease   `json:"lease,omitempty"`
	// MissedTTLMS is the TTL of the lease if the change is its expiry, or the hold in place of that.
	MissedTTLMS int64 `json:"missed_ttl_ms,omitempty"`
}

// CatalogLease is what the catalog shows of a lease.
type CatalogLease struct {
	Service    string            `json:"service"`
	Address    string            `json:"address,omitempty"`
	Port       uint16            `json:"port,omitempty"`
	Tags       []string          `json:"tags,omitempty"`
	Meta       map[string]string `json:"meta,omitempty"`
	Draining   bool              `json:"draining,omitempty"`    // also while it is held
	HeldReason string            `json:"held_reason,omitempty"` // set while it is held
	Parent     string            `json:"parent,omitempty"`      // its id
}

// NodeUpdate is the body of PUT /v1/catalog/nodes/{id}. The records and the leases of their
// services become children of the lease that the node's agent holds. A record that equals the
// stored one changes nothing, unless its service has lost its lease. If a record is invalid, exceeds
// a limit or has the id of somebody else's lease, nothing is written.
type NodeUpdate struct {
	Epoch uint64 `json:"epoch"` // of the agent's lease
	// Seq keeps a request that arrives late from undoing a newer one. An equal one is taken, and a
	// lower one than the highest of this epoch gets the problem "stale_sequence" with that number, from
	// which a restarted agent continues. The agent raises it after every request that has failed.
	// Each raise costs a write.
	Seq uint64 `json:"seq,omitempty"`
	// Records has records by key; null removes one. The node's own record must be among them unless
	// it is stored. An agent whose node has KeepDead removes that record, alone, before it leaves.
	Records map[string]json.RawMessage `json:"records"`
}

// NodeState is the response to a NodeUpdate.
type NodeState struct {
	Revision uint64   `json:"revision"`
	Keys     []string `json:"keys"` // of all records that the node has
	// Watches says that the cluster tells watched services from instances. It does so from rules level 7 on.
	Watches bool `json:"watches,omitempty"`
}

// Relay is the body of POST /v1/catalog/relay: a request of the Consul API that an agent cannot
// answer by itself. It needs the same permission as on the Consul port.
type Relay struct {
	Method string `json:"method"`
	Path   string `json:"path"` // with the query, as in "/v1/session/create?dc=dc1"
	Body   string `json:"body,omitempty"`
	Node   string `json:"node,omitempty"` // of the agent; the default for the node of a session
}

// RelayResult is the Consul API's response to a Relay.
type RelayResult struct {
	Status      int    `json:"status"`
	ContentType string `json:"content_type,omitempty"`
	Body        string `json:"body"`
	Revision    uint64 `json:"revision"` // includes what the request changed

	Subcode Subcode `json:"subcode,omitempty"` // of the problem behind a refusal, whose Body is plain text
}
