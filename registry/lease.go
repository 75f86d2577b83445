package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/mail"
)

// LeaseState is the state of a live lease, or of an id whose lease has ended.
type LeaseState uint8

// The states of a live lease, then those of an id whose lease has ended.
const (
	Alive LeaseState = iota + 1
	Draining
	Held // past its TTL, but the cluster does not bury it now
	Left
	Expired
	Evicted
)

var stateNames = [...]string{"", "alive", "draining", "held", "left", "expired", "evicted"}

func (s LeaseState) String() string { return nameOf(stateNames[:], s) }

// nameOf returns the name of an enumerated value, or "" if it has none.
func nameOf[T ~uint8](names []string, v T) string {
	if int(v) < len(names) {
		return names[v]
	}
	return ""
}

// lives tells whether s is a possible state of a live lease that resumes another state when
// it is renewed (0 for none).
func (s LeaseState) lives(resumes LeaseState) bool {
	switch s {
	case Alive, Draining:
		return resumes == 0
	case Held:
		return resumes == Alive || resumes == Draining
	}
	return false
}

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

func (c Cause) String() string { return nameOf(causeNames[:], c) }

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

	details details // "" below PresenceRules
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
	c.details.unpack(&spec)
	spec.Service, spec.Port = c.Service, c.port
	return spec, true
}

func (c *Certificate) setSpec(spec *Spec) {
	c.details, c.port = details(appendDetails(nil, spec)), spec.Port
}

// lease is one live lease in the slab. It has 88 bytes and a single pointer, so that a
// million leases cost the garbage collector little. The fields that a renewal uses come
// first. Missed seqs are not kept, since they are seq - renewals.
type lease struct {
	epoch    uint64 // 0: the slot is free
	seq      uint64
	renewals uint64
	renewed  int64 // Unix milliseconds
	born     moment
	ttl      uint32 // milliseconds; in a free slot, the next free one
	group    uint32 // namespace and service
	box      mail.Link
	port     uint16
	state    LeaseState
	marks    mark
	packed   packed
	granted  int64  // Unix milliseconds
	revision uint64 // of the last change other than a renewal
}

// resumes returns the state of a held lease after a renewal, which is its state before it
// was held. It is 0 for a lease that is not held.
func (l *lease) resumes() LeaseState {
	switch {
	case l.state != Held:
		return 0
	case l.marks&drains != 0:
		return Draining
	}
	return Alive
}

// setState sets the state of a lease. resumes is used with Held only.
func (l *lease) setState(state, resumes LeaseState) {
	l.state = state
	l.marks &^= drains
	if state == Held && resumes == Draining {
		l.marks |= drains
	}
}

// moment is the place of a command in the log: the index of its entry and its number
// within the entry. A lease keeps the moment of its grant. So a replay ignores an earlier
// beat with the same epoch, which a client guessed before the epoch was given.
type moment uint64

const momentBits = 20

func newMoment(index uint64, command int) moment {
	return moment(index<<momentBits | uint64(min(command, 1<<momentBits-1)))
}

func (m moment) index() uint64 { return uint64(m >> momentBits) }

// mark is a set of bits that say what the durable image has of a lease, a certificate, a
// service or a hold.
type mark uint8

const (
	dirty    mark = 1 << iota // it changed since the last Flush
	stored                    // the image has a record of it
	drains                    // only for a lease: it is held, and was draining before
	tied                      // only for a lease: its Spec has ties; see hasTies
	child                     // only for a lease: it has a parent
	follows                   // only for a lease: it is a child without a TTL of its own
	pinged                    // only for a lease: see Spec.Pinged
	contends                  // only for a lease: it holds a lock or waits for one
)

// The slab grows by chunks of this size, so that leases are never copied.
const (
	chunkBits = 8
	chunkSize = 1 << chunkBits
)

// slab holds the live leases. A slot is the place of a lease in it, and is reused after the
// lease has ended.
type slab struct {
	chunks []*[chunkSize]lease
	free   uint32 // first free slot + 1, 0 for none
	live   int
}

func (s *slab) at(slot uint32) *lease {
	return &s.chunks[slot>>chunkBits][slot%chunkSize]
}

// takeSlot returns a free slot, whose lease is zero.
func (s *slab) takeSlot() uint32 {
	if s.free == 0 {
		s.grow()
	}
	slot := s.free - 1
	l := s.at(slot)
	s.free = l.ttl
	*l = lease{}
	s.live++
	return slot
}

func (s *slab) releaseSlot(slot uint32) {
	*s.at(slot) = lease{ttl: s.free}
	s.free = slot + 1
	s.live--
}

func (s *slab) grow() {
	base := uint32(len(s.chunks)) << chunkBits
	s.chunks = append(s.chunks, new([chunkSize]lease))
	for i := uint32(chunkSize); i > 0; i-- {
		s.at(base + i - 1).ttl = s.free
		s.free = base + i
	}
}

// each calls f with every live lease, by slot.
func (s *slab) each(f func(slot uint32, l *lease)) {
	for c, chunk := range s.chunks {
		for i := range chunk {
			if l := &chunk[i]; l.epoch != 0 {
				f(uint32(c)<<chunkBits|uint32(i), l)
			}
		}
	}
}
