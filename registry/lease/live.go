package lease

import "github.com/rollcall/rollcall/registry/record"

// Live is one live lease. Only the Table writes its fields, except for Box, which belongs to package mail.
//
// It has 88 bytes and a single pointer, so that a million leases cost the garbage collector little.
// The fields that a renewal uses come first.
type Live struct {
	Epoch    uint64 // 0: the slot is free
	Seq      uint64
	Renewals uint64
	Renewed  int64 // Unix milliseconds
	Born     Moment
	TTL      uint32 // milliseconds; in a free slot, the next free one
	Group    uint32 // namespace and service
	Box      MailboxLink
	Port     uint16
	State    State
	marks    mark
	Packed   Packed
	Granted  int64  // Unix milliseconds
	Revision uint64 // of the last change other than a renewal
}

// MailboxLink is a lease's reference to the mailbox of its id, so that a heartbeat needs no search. It is the
// local number of the mailbox + 1, or 0 while there is none.
type MailboxLink uint32

// mark is a set of bits. Most of them repeat the relations of a lease, so that hot paths need not
// unpack it.
type mark uint8

const (
	dirty    mark = 1 << iota // it changed since the last Flush
	stored                    // the store has a record of it
	drains                    // it is held, and was draining before
	related                   // see HasRelations
	child                     // see IsChild
	follows                   // see FollowsParent
	pinged                    // see IsPinged
	contends                  // see IsContender
)

// marks returns the marks that repeat the relations.
func (s *Spec) marks() mark {
	bits := record.Bit(s.HasRelations(), byte(related))
	bits |= record.Bit(s.IsChild(), byte(child))
	bits |= record.Bit(s.IsChild() && !s.Parent.OwnTTL, byte(follows))
	bits |= record.Bit(s.Pinged, byte(pinged))
	return mark(bits)
}

// ID returns the id that the lease holds.
func (l *Live) ID() string { return l.Packed.ID() }

// Missed returns how many seqs up to the last one never arrived.
func (l *Live) Missed() uint64 { return l.Seq - l.Renewals }

// IsStored reports whether the store has a record of the lease.
func (l *Live) IsStored() bool { return l.marks&stored != 0 }

// HasRelations reports whether the lease has any relation.
func (l *Live) HasRelations() bool { return l.marks&related != 0 }

// IsChild reports whether the lease has a parent.
func (l *Live) IsChild() bool { return l.marks&child != 0 }

// FollowsParent reports whether the lease is a child without a TTL of its own.
func (l *Live) FollowsParent() bool { return l.marks&follows != 0 }

// IsPinged reports whether the lease is renewed by pings.
func (l *Live) IsPinged() bool { return l.marks&pinged != 0 }

// IsContender reports whether the lease holds a lock or waits for one.
func (l *Live) IsContender() bool { return l.marks&contends != 0 }

// ByTicket reports whether the lease is a ticket's. See Lease.ByTicket.
func (l *Live) ByTicket() bool { return l.HasRelations() && l.Packed.ByTicket() }

// IsPersonal reports whether the lease stands for a person. See Lease.IsPersonal.
func (l *Live) IsPersonal() bool { return IsPersonal(l.ID(), l.Relations().Owner, l.Port) }

// IsProtectable reports whether a lease can be held, and counts towards a hold. A child is held with
// its parent instead. Pinged jobs that run at the same hour also die together. The leases of tickets
// would let any visitor begin or prevent a hold.
func (l *Live) IsProtectable() bool { return l.marks&(child|pinged) == 0 && !l.ByTicket() }

// Relations returns the relations of the lease. It does not allocate.
func (l *Live) Relations() Relations {
	if !l.HasRelations() {
		return Relations{}
	}
	return l.Packed.Details().Relations()
}

// Resumes returns the state of a held lease after a renewal, which is its state before it
// was held. It is 0 for a lease that is not held.
func (l *Live) Resumes() State {
	switch {
	case l.State != Held:
		return 0
	case l.marks&drains != 0:
		return Draining
	}
	return Alive
}

// setState sets the state of a lease. resumes is used with Held only.
func (l *Live) setState(state, resumes State) {
	l.State = state
	l.marks &^= drains
	if state == Held && resumes == Draining {
		l.marks |= drains
	}
}
