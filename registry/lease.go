package registry

import (
	"slices"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/leases"
)

// LeaseState is the state of a live lease, or of an id whose lease has ended.
type LeaseState uint8

// The states of a live lease, then those of an id whose lease has ended.
const (
	Alive    LeaseState = LeaseState(leases.Alive)
	Draining LeaseState = LeaseState(leases.Draining)
	Held     LeaseState = LeaseState(leases.Held) // past its TTL, but the cluster does not expire it now
	Left     LeaseState = Held + 1
	Expired  LeaseState = Held + 2
	Evicted  LeaseState = Held + 3
)

var stateNames = [...]string{"", "alive", "draining", "held", "left", "expired", "evicted"}

func (s LeaseState) String() string { return core.NameOf(stateNames[:], s) }

// ParseLeaseState returns the state of that name.
func ParseLeaseState(name string) (LeaseState, bool) {
	i := slices.Index(stateNames[:], name)
	return LeaseState(max(i, 0)), i > 0
}

// Spec is what a holder registers about itself.
type Spec struct {
	Service string // "" or [A-Za-z0-9._-]{1,64}; with an owner, from PeopleRules on, any text
	Address string
	Port    uint16
	Tags    []string // in the order given, without repetition
	Meta    []Pair   // sorted by Key, without repetition

	// The ties of the lease, which no Patch changes. They need PresenceRules.
	Owner   string
	Parent  Parent
	OnClose OnClose

	// Pinged marks a lease that is renewed without its epoch, and ages in cluster time.
	Pinged bool
	// Check is the health check that keeps the lease draining, or zero. It needs PresenceRules.
	Check CheckResult
	// Contends marks a contender for a lock, also in its events and its end record. Contend sets it from rules level 4 on.
	Contends bool
	// Person is zero without an owner. It needs PeopleRules.
	Person Person
}

// content returns the fields of s that the lease table packs. It shares the slices of s.
func (s *Spec) content() leases.Content {
	return leases.Content{Address: s.Address, Port: s.Port, Tags: s.Tags, Meta: fromPairs(s.Meta), Ties: s.ties()}
}

// unpack sets all fields except Service and Port, and reuses the slices of s.
func (s *Spec) unpack(d leases.Details) {
	address, tags, meta, encoded := d.Unpack(s.Tags, fromPairs(s.Meta))
	s.Address, s.Tags, s.Meta = address, tags, asPairs(meta)
	var ties leases.Ties
	if encoded != "" {
		ties = leases.CutTies(&encoded)
	}
	s.setTies(&ties)
}

// CheckResult is the result of a health check.
type CheckResult struct {
	Critical bool
	Output   string // only with Critical
}

// Pair is one entry of a lease's meta.
type Pair struct{ Key, Value string }

// Lease is a copy of one live lease, for readers.
type Lease struct {
	NS, ID     string
	Spec       Spec
	State      LeaseState
	HeldReason string     // with Held
	Resumes    LeaseState // with Held: its state after a renewal, Alive or Draining
	Epoch, Seq uint64
	TTL        uint32 // milliseconds
	GrantedAt  int64  // Unix milliseconds
	RenewedAt  int64  // Unix milliseconds; GrantedAt before the first renewal
	Renewals   uint64
	Missed     uint64 // seqs left out
	Revision   uint64 // of the last change other than a renewal

	// Slot finds the lease's deadline in this replica's Deadlines.
	Slot uint32
}

// drains tells whether the holder drains the lease, also while it is held.
func (l *Lease) drains() bool { return l.State == Draining || l.Resumes == Draining }

// ByTicket reports whether the lease is a ticket's: it has an owner, and an id that the tickets of
// this owner may write. Such a lease is no target of discovery, and no part of a Protection.
func (l *Lease) ByTicket() bool { return ticketid.Matches(l.ID, l.Spec.Owner) }

// Cause says why a lease ended.
type Cause uint8

// The causes. Their names are those in a certificate (docs/openapi.yaml).
const (
	CauseExpired Cause = iota + 1
	CauseLeft
	CauseEvicted
	CauseReplaced
)

var causeNames = [...]string{"", "expired", "left", "evicted", "replaced"}

func (c Cause) String() string { return core.NameOf(causeNames[:], c) }

// Certificate is the durable record of why a lease ended.
type Certificate struct {
	NS, ID, Service  string
	Epoch            uint64
	Cause            Cause
	At               int64 // Unix milliseconds
	Revision         uint64
	Judge            string // node id
	Term             uint64
	LastSeq          uint64
	LastRenewalAgeMS uint64
	// RenewedAt is when the lease was last renewed, or granted if it never was, in Unix
	// milliseconds. It is 0 in certificates of rules level 0, which do not have it.
	RenewedAt    int64
	TTL          uint32
	OverdueMS    uint64
	Missed       uint64
	JudgeStallMS uint32
	EvictedBy    string // id of the token that evicted the lease, or ""
	WithParent   bool   // the lease ended because its parent did
	Failed       bool   // with CauseLeft: the holder left because it had failed
	Reason       string // with Failed: what the holder said about it

	details leases.Details // "" below PresenceRules
	port    uint16
}

// Died reports whether the lease expired, was evicted, or left as failed.
func (c *Certificate) Died() bool {
	return c.Cause == CauseExpired || c.Cause == CauseEvicted || c.Failed
}

// Spec returns what the lease had registered. It is not known below PresenceRules.
func (c *Certificate) Spec() (spec Spec, known bool) {
	if c.details == "" {
		return spec, false
	}
	spec.unpack(c.details)
	spec.Service, spec.Port = c.Service, c.port
	return spec, true
}

func (c *Certificate) setSpec(spec *Spec) {
	content := spec.content()
	c.details, c.port = content.Details(), spec.Port
}
