// Package wire has the types and constants of the HTTP API that nodes and clients share:
// plain structs with the JSON field names, paths, header names, limits and problem codes.
// docs/openapi.yaml describes the API. The package imports the standard library only.
package wire

import "time"

// Paths.
const (
	PathLeases     = "/v1/leases"
	PathHeartbeats = "/v1/heartbeats"
	PathAlive      = "/v1/alive"
	PathServices   = "/v1/services"
	PathSilent     = "/v1/silent"
	PathNode       = "/v1/node"
	PathPrometheus = "/v1/sd/prometheus"
	PathTraefik    = "/v1/sd/traefik"
	PathCluster    = "/v1/cluster"
	PathNodes      = "/v1/cluster/nodes"
	PathTransfer   = "/v1/cluster/transfer"
	PathRelease    = "/v1/cluster/release"
	PathWatch      = "/v1/watch"
	PathMailboxes  = "/v1/mailboxes"
	PathSession    = "/v1/session"
	PathHealth     = "/healthz"
	PathReady      = "/readyz"
	PathMetrics    = "/metrics"
	PathOpenAPI    = "/openapi.yaml"
)

// Response headers. All answers under /v1 have HeaderNode and HeaderRequestID; answers to
// reads have the others too.
const (
	HeaderNode        = "Rollcall-Node"
	HeaderRequestID   = "X-Request-Id"
	HeaderRevision    = "Rollcall-Revision"
	HeaderLeader      = "Rollcall-Leader"
	HeaderStaleness   = "Rollcall-Staleness-Ms"
	HeaderConsistency = "Rollcall-Consistency"
)

// Media types.
const (
	TypeJSON    = "application/json"
	TypeCBOR    = "application/cbor"
	TypeProblem = "application/problem+json"
	TypeBeats   = "application/vnd.rollcall.beats"
	TypeEvents  = "text/event-stream"
)

// Unknown is the greatest integer of the API (2^53-1). As a staleness or an age it means
// that the value is not known.
const Unknown = 1<<53 - 1

// Limits of the API. MaxBody, MinTTL, MaxTTL and DefaultTTL are defaults, which the
// configuration of a node can change.
const (
	MaxBody       = 1 << 20
	MaxBeats      = 10_000
	MaxMetaPairs  = 32
	MaxMetaKey    = 64
	MaxMetaValue  = 512
	MaxTags       = 32
	MaxTag        = 64
	MaxID         = 128
	MaxName       = 64 // length of a namespace or service name
	MaxAddress    = 255
	MaxKey        = 255 // length of an Idempotency-Key
	MinTTL        = 500 * time.Millisecond
	MaxTTL        = 24 * time.Hour
	DefaultTTL    = 10 * time.Second
	DefaultLimit  = 100
	MaxLimit      = 1000
	MaxSeqJump    = 1_000_000
	DefaultNS     = "default"
	MaxRequestID  = 128
	MaxMinRevWait = 5 * time.Second

	DefaultWait   = 30 * time.Second // how long a long poll waits if the client names no time
	MaxWait       = 5 * time.Minute
	MaxMessage    = 64 << 10 // bytes of a message's body
	MaxFrom       = 128
	MaxReason     = 256
	MaxMessageIDs = 1000 // ids in one ack or nack
	MinMessageTTL = time.Millisecond
	MaxMessageTTL = 30 * 24 * time.Hour
	MessageTTL    = 24 * time.Hour // TTL of a message that names none
	BookmarkEvery = 15 * time.Second
)

// Registration is the body of PUT /v1/leases/{id} and POST /v1/leases. All fields are
// optional.
type Registration struct {
	Service string            `json:"service,omitempty"`
	Address string            `json:"address,omitempty"`
	Port    int               `json:"port,omitempty"` // 0 to 65535
	Tags    []string          `json:"tags,omitempty"`
	Meta    map[string]string `json:"meta,omitempty"`
	TTLMS   int64             `json:"ttl_ms,omitempty"` // 500 to 86,400,000; 0 means the default, 10,000

	// Lock makes the lease contend for the lock of that name. Its id must be the name, a colon,
	// and a suffix without a colon.
	Lock      string `json:"lock,omitempty"`
	LockLimit int    `json:"lock_limit,omitempty"` // how many may hold the lock at once, up to MaxLockLimit; 0 means 1
	LockTry   bool   `json:"lock_try,omitempty"`   // fail with CodeIDTaken instead of waiting

	// Owner is the person to whom the lease belongs. A child without one has that of its parent.
	Owner string `json:"owner,omitempty"`
	// Parent makes the lease end with another one. Without TTLMS it needs no heartbeats.
	Parent *Parent `json:"parent,omitempty"`
	// LeaveOnCloseMS ends the lease that long after a client has closed the WebSocket session
	// that renews it, unless it is renewed meanwhile.
	LeaveOnCloseMS *int64 `json:"leave_on_close_ms,omitempty"`

	Choice *StatusChoice `json:"choice,omitempty"` // only with an owner
	Idle   bool          `json:"idle,omitempty"`   // nobody is using the device

	// Continues is the holder's last epoch. If that lease was drained, so is the new one. If it still
	// lives, its holder does not count as killed.
	Continues uint64 `json:"continues,omitempty"`
	Check     *Check `json:"check,omitempty"` // see Patch.Check
}

// Grant is the answer to a registration.
type Grant struct {
	NS               string `json:"ns"`
	ID               string `json:"id"`
	Epoch            uint64 `json:"epoch"`
	Seq              uint64 `json:"seq"`
	TTLMS            int64  `json:"ttl_ms"`
	ExpiresInMS      int64  `json:"expires_in_ms"`
	HeartbeatEveryMS int64  `json:"heartbeat_every_ms"`
	Revision         uint64 `json:"revision"`
	Pending          int    `json:"pending"`
	ReplacedEpoch    uint64 `json:"replaced_epoch,omitempty"`
	LockState        string `json:"lock_state,omitempty"` // LockHeld or LockWaiting, if the registration named a lock
	WrittenMS        int64  `json:"written_ms,omitempty"` // if the request had "written": the Unix time from which its ages count
}

// Heartbeat is the body of POST /v1/leases/{id}/heartbeat.
type Heartbeat struct {
	Epoch uint64   `json:"epoch"`
	Seq   uint64   `json:"seq"`
	RTTMS *float64 `json:"rtt_ms,omitempty"` // round trip of the client's previous heartbeat
}

// Renewed is the answer to a heartbeat.
type Renewed struct {
	ID               string `json:"id"`
	Epoch            uint64 `json:"epoch"`
	Seq              uint64 `json:"seq"`
	TTLMS            int64  `json:"ttl_ms"`
	ExpiresInMS      int64  `json:"expires_in_ms"`
	HeartbeatEveryMS int64  `json:"heartbeat_every_ms"`
	Pending          int    `json:"pending"`
	Duplicate        bool   `json:"duplicate"`
	Revision         uint64 `json:"revision"`
	WaitedMS         int64  `json:"waited_ms,omitempty"` // see HeaderBackground
}

// A heartbeat or a batch may set HeaderBackground to "true" if nobody waits for its response. The node may then
// delay it by up to a thirtieth of the TTL, so that many renewals share one commit, and reports that
// time as WaitedMS.
const HeaderBackground = "Rollcall-Background"

// A batch of heartbeats may set HeaderRTT to the round trip of the client's previous renewal, in
// milliseconds. It is Heartbeat.RTTMS for each lease of the batch.
const HeaderRTT = "Rollcall-Rtt-Ms"

// A request for messages may set HeaderPageBytes to the size in bytes that the response should not
// exceed by much. The page still has at least one message.
const HeaderPageBytes = "Rollcall-Page-Bytes"

// Heartbeats is the body of POST /v1/heartbeats: up to MaxBeats heartbeats, each a pair of
// epoch and seq.
type Heartbeats struct {
	Beats [][2]uint64 `json:"beats"`
}

// HeartbeatsResult is the answer to Heartbeats.
type HeartbeatsResult struct {
	Accepted   int            `json:"accepted"`
	Duplicates int            `json:"duplicates"`
	Rejected   []RejectedBeat `json:"rejected"`
	Pending    [][2]uint64    `json:"pending"` // pairs of an epoch and the number of messages that wait for its lease
	Revision   uint64         `json:"revision"`
	WaitedMS   int64          `json:"waited_ms,omitempty"` // see HeaderBackground
}

// RejectedBeat is a heartbeat of a batch that was refused, with the code of the reason.
type RejectedBeat struct {
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`
	Code  Code   `json:"code"`
	// CurrentSeq is the last seq that the cluster accepted for the lease. It is set if the
	// lease is alive and the refused seq was stale or too far ahead.
	CurrentSeq uint64 `json:"current_seq,omitempty"`
}

// Lease is a lease as reads return it. If it has ended, it has a Certificate.
type Lease struct {
	NS          string            `json:"ns"`
	ID          string            `json:"id"`
	Service     string            `json:"service"`
	Address     string            `json:"address"`
	Port        int               `json:"port"`
	Tags        []string          `json:"tags"`
	Meta        map[string]string `json:"meta"`
	State       string            `json:"state"`
	HeldReason  string            `json:"held_reason,omitempty"`
	WasDraining bool              `json:"was_draining,omitempty"` // the lease is held, and drains again when it is renewed
	Epoch       uint64            `json:"epoch"`
	Seq         uint64            `json:"seq"`
	TTLMS       int64             `json:"ttl_ms"`
	ExpiresInMS int64             `json:"expires_in_ms"`
	GrantedAt   Time              `json:"granted_at"`
	RenewedAt   Time              `json:"renewed_at"`
	Renewals    uint64            `json:"renewals"`
	Missed      uint64            `json:"missed"`
	Late        bool              `json:"late"`
	Flapping    bool              `json:"flapping"`
	RTTMS       *RTT              `json:"rtt_ms"` // nil if no client has reported its round trips to this node
	Revision    uint64            `json:"revision"`
	Certificate *Certificate      `json:"certificate,omitempty"`
	Owner       string            `json:"owner,omitempty"`
	Parent      *Parent           `json:"parent,omitempty"`
	Check       *Check            `json:"check,omitempty"`    // set while a critical check keeps the lease draining
	Pinged      bool              `json:"pinged,omitempty"`   // pings renew the lease, not heartbeats
	Contends    bool              `json:"contends,omitempty"` // it holds a lock or waits for one

	// Status is the owner's, or "" for StatusOnline. A lease with a service never says StatusInvisible.
	Status  string         `json:"status,omitempty"`
	Idle    bool           `json:"idle,omitempty"`
	Profile map[string]any `json:"profile,omitempty"` // the claim public_profile of its ticket
}

// Gone is the answer of GET /v1/leases/{id} for a lease that has ended, as long as the
// cluster keeps its certificate. It has the fields of Lease that the certificate contains.
type Gone struct {
	NS          string       `json:"ns"`
	ID          string       `json:"id"`
	Service     string       `json:"service"`
	State       string       `json:"state"` // left, expired or evicted
	Epoch       uint64       `json:"epoch"`
	Seq         uint64       `json:"seq"`
	TTLMS       int64        `json:"ttl_ms"`
	ExpiresInMS int64        `json:"expires_in_ms"` // always 0
	Missed      uint64       `json:"missed"`
	Revision    uint64       `json:"revision"`
	Certificate *Certificate `json:"certificate"`
}

// RTT summarises, in milliseconds, the round trips that the holder of a lease has reported
// to the answering node.
type RTT struct {
	Mean   float64 `json:"mean"`
	P95    float64 `json:"p95"`
	Jitter float64 `json:"jitter"`
}

// Certificate is the permanent record of why a lease ended.
type Certificate struct {
	NS               string `json:"ns"`
	ID               string `json:"id"`
	Service          string `json:"service"`
	Epoch            uint64 `json:"epoch"`
	Cause            string `json:"cause"`
	At               Time   `json:"at"`
	Revision         uint64 `json:"revision"`
	Judge            string `json:"judge"`
	Term             uint64 `json:"term"`
	LastSeq          uint64 `json:"last_seq"`
	LastRenewalAgeMS uint64 `json:"last_renewal_age_ms"`
	// LastRenewedAt is the time of the last renewal, or of the grant if the lease was never
	// renewed. It is 0 in certificates that the first release wrote, and is then left out.
	LastRenewedAt Time   `json:"last_renewed_at,omitempty"`
	TTLMS         int64  `json:"ttl_ms"`
	OverdueMS     uint64 `json:"overdue_ms"`
	Missed        uint64 `json:"missed"`
	JudgeStallMS  uint64 `json:"judge_stall_ms"`
	EvictedBy     string `json:"evicted_by,omitempty"` // id of the token that evicted the lease

	// What the lease had registered when it ended. Records from before rules level 3 have none of it.
	Address string             `json:"address,omitempty"`
	Port    int                `json:"port,omitempty"`
	Tags    *[]string          `json:"tags,omitempty"`
	Meta    *map[string]string `json:"meta,omitempty"`
	Owner   string             `json:"owner,omitempty"`
	Parent  *Parent            `json:"parent,omitempty"`
	// WithParent says that the lease ended because its parent did.
	WithParent bool `json:"with_parent,omitempty"`
	// Failed says that the holder left because it had failed, and Reason why, if it said so.
	Failed bool   `json:"failed,omitempty"`
	Reason string `json:"reason,omitempty"`
	Pinged bool   `json:"pinged,omitempty"` // pings renewed the lease, not heartbeats
	Check  *Check `json:"check,omitempty"`  // the critical check that the lease had
	// Contends says that the lease held a lock or waited for one.
	Contends bool `json:"contends,omitempty"`
}

// Patch is the body of PATCH /v1/leases/{id}. A field that is nil leaves its value
// unchanged.
type Patch struct {
	Epoch   uint64             `json:"epoch"`
	State   *string            `json:"state,omitempty"` // "draining" or "alive"
	Tags    *[]string          `json:"tags,omitempty"`
	Meta    *map[string]string `json:"meta,omitempty"`
	Address *string            `json:"address,omitempty"`
	Port    *int               `json:"port,omitempty"`
	// MergeMeta sets these keys of the meta, removes those that are nil, and keeps the others.
	MergeMeta *map[string]*string `json:"merge_meta,omitempty"`

	Choice *StatusChoice `json:"choice,omitempty"` // only with an owner
	Idle   *bool         `json:"idle,omitempty"`

	// Check reports a health check. The lease drains from a critical one until a passing one, which
	// does not undo a drain by State.
	Check *Check `json:"check,omitempty"`
}

// AlivePage is one page of GET /v1/alive.
type AlivePage struct {
	Revision   uint64  `json:"revision"`
	Count      int     `json:"count"` // leases in this page
	Alive      []Lease `json:"alive"`
	NextCursor string  `json:"next_cursor,omitempty"`
}

// SilentLeases is the answer of GET /v1/silent.
type SilentLeases struct {
	Silent []SilentLease `json:"silent"` // by id; at most MaxLimit
	Total  int           `json:"total"`  // with those that are not listed
	AgeMS  int64         `json:"age_ms"` // time since the node computed the list
}

// SilentLease is a lease that was not renewed for more than half its TTL, and is not held.
type SilentLease struct {
	ID          string `json:"id"`
	Epoch       uint64 `json:"epoch"`
	TTLMS       int64  `json:"ttl_ms"`
	ExpiresInMS int64  `json:"expires_in_ms"`
}

// ServicesPage is one page of GET /v1/services.
type ServicesPage struct {
	Services   []Service `json:"services"`
	NextCursor string    `json:"next_cursor,omitempty"`
}

// Service has the number of leases of one service, by state.
type Service struct {
	Service  string `json:"service"`
	Alive    int    `json:"alive"`
	Draining int    `json:"draining"`
	Held     int    `json:"held"`
	Revision uint64 `json:"revision"`
	Owners   int    `json:"owners,omitempty"` // distinct owners of its leases
}

// Cluster is the answer of GET /v1/cluster.
type Cluster struct {
	ClusterID string `json:"cluster_id"`
	Leader    string `json:"leader"`
	Term      uint64 `json:"term"`
	Revision  uint64 `json:"revision"`
	// RulesLevel rises when all nodes are upgraded; from then on, older versions cannot read the
	// data of the cluster.
	RulesLevel uint32     `json:"rules_level"`
	Protection Protection `json:"protection"`
	Nodes      []Node     `json:"nodes"`
	// RulesBlocked is set while some nodes keep RulesLevel below the level that the leader
	// supports. It is nil if no leader responds.
	RulesBlocked *RulesBlocked `json:"rules_blocked,omitempty"`
	// RulesHeld is set while an operator holds RulesLevel below that level. It is nil if no
	// leader responds.
	RulesHeld *RulesHeld `json:"rules_held,omitempty"`
	// Empty says that a restore would discard nothing. It is false if no leader responds.
	Empty bool `json:"empty,omitempty"`
	// Shortages has what the voters lack, the worst first. It is complete only if a leader responds.
	Shortages []Shortage `json:"shortages,omitempty"`
	// History says how far back each kind of history goes. It is nil if no leader responds.
	History []Reach `json:"history,omitempty"`
}

// RulesBlocked names the nodes that must be upgraded or removed before the rules level can
// rise.
type RulesBlocked struct {
	LatestLevel   uint32   `json:"latest_level"`          // the highest level that the leader supports
	Outdated      []string `json:"outdated,omitempty"`    // nodes that ran an older version when they last connected
	Unreachable   []string `json:"unreachable,omitempty"` // nodes that have not connected since the leader started
	QuotasPending bool     `json:"quotas_pending"`        // always false
}

// NodeRemoved is the answer to DELETE /v1/cluster/nodes/{id}.
type NodeRemoved struct {
	ID string `json:"id"`
}

// Transferred is the answer to POST /v1/cluster/transfer. Leader is the new leader if the
// answering node knows it already, else "".
type Transferred struct {
	Leader string `json:"leader"`
}

// Protection is the state of the protection against mass expiry.
type Protection struct {
	Active bool   `json:"active"`
	Holds  []Held `json:"holds,omitempty"`
}

// Held describes a hold: the overdue leases of a namespace, or of one service, are not
// ended for now, because too many of them fell silent at the same time.
type Held struct {
	NS      string `json:"ns"`
	Service string `json:"service,omitempty"` // "" if the hold applies to the whole namespace
	Held    int    `json:"held"`              // number of leases held
	Reason  string `json:"reason"`
	SinceMS int64  `json:"since_ms"` // for how long the hold has lasted
	EndsMS  int64  `json:"ends_ms"`  // after how long the hold ends at the latest
}

// Released is the answer to POST /v1/cluster/release.
type Released struct {
	Released int    `json:"released"` // leases that are no longer held, and end unless they are renewed
	Revision uint64 `json:"revision"`
}

// Node describes one node, as the answering node sees it.
type Node struct {
	ID            string `json:"id"`
	HTTPAddr      string `json:"http_addr"`
	RaftAddr      string `json:"raft_addr"`
	GossipAddr    string `json:"gossip_addr"`
	Role          string `json:"role"`   // leader, voter, joining, edge
	Gossip        string `json:"gossip"` // alive, suspect, dead, left
	Applied       uint64 `json:"applied"`
	LastContactMS int64  `json:"last_contact_ms"`
	Version       string `json:"version"`
	DiskFull      bool   `json:"disk_full,omitempty"` // the node's disk is nearly full
	DiskSlow      bool   `json:"disk_slow,omitempty"` // writes to the node's disk take more than 200 ms
	// BlocksMail says that messages are refused, because the state has reached the capacity of the node's disk or memory.
	BlocksMail bool `json:"blocks_mail,omitempty"`
	// BootstrapsAlone says that the node could bootstrap a cluster by itself if it lost its data.
	BootstrapsAlone bool `json:"bootstraps_alone,omitempty"`
	// AdmitsNoVoter says that such a node is the only voter, and therefore admits no node that could vote.
	AdmitsNoVoter bool `json:"admits_no_voter,omitempty"`
	// LostVoterData says that the node has returned with another data directory, and that its
	// earlier one still counts as a voter.
	LostVoterData bool `json:"lost_voter_data,omitempty"`
	// StalenessMS is how old the node's replica may be, or Unknown.
	StalenessMS *int64 `json:"staleness_ms,omitempty"`
}

// NodeInfo is the answer of GET /v1/node: the node that answers, and what else it serves.
type NodeInfo struct {
	ID      string      `json:"id"`
	Version string      `json:"version"`
	DNS     *DNSInfo    `json:"dns,omitempty"`    // nil without a DNS server
	Consul  *ConsulInfo `json:"consul,omitempty"` // nil without the Consul API
	Demo    bool        `json:"demo,omitempty"`   // the node belongs to rollcall dev --demo
	// Failing lists the background tasks that keep failing. It is nil if there are none, or if the
	// caller may not read the metrics.
	Failing *[]FailingTask `json:"failing,omitempty"`
	// Impaired is like Failing, for the tasks that the node can work without.
	Impaired *[]FailingTask `json:"impaired,omitempty"`
}

// DNSInfo describes the DNS server of a node.
type DNSInfo struct {
	Port int    `json:"port"`
	Zone string `json:"zone"` // ends in a dot
}

// ConsulInfo describes the Consul API of a node.
type ConsulInfo struct {
	Port int `json:"port"`
}

// Time is a time in Unix milliseconds. In JSON it is a string in the format of RFC 3339, in
// UTC and with milliseconds.
type Time int64
