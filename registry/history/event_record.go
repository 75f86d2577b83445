package history

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// eventRecord is an event as the event log and the state DB keep it: one immutable
// string with the time, the id, the type, and the parts of the event. Values that follow
// from the revision, the type or another part are left out, so that a typical record
// takes 100 to 150 bytes.
type eventRecord string

// Bits that say which parts an event has.
const (
	eventLease = 1 << iota
	eventBefore
	eventEnd
	eventSameSpec  // Before and Lease have the same Spec, which is there once
	eventRenewed   // the end record has RenewedAt; from rules level 1 on
	eventEvictedBy // the end record has EvictedBy; from rules level 2 on
	eventSpec      // the end record has the Spec of Before; from PresenceRules on
	eventPresence  // a byte of the bits below follows
	eventAll       = 1<<iota - 1
)

// Bits of an event about a lease with relations, or about a failure.
const (
	presenceFirst = 1 << iota
	presenceLast
	presenceWithParent
	presenceCalm   // the end does not count towards flapping
	presenceFailed // the holder left as failed; the record ends with its reason
	presenceStatus

	presenceAll  = 1<<iota - 1
	presenceSeen = presenceLast | presenceStatus // LastSeen follows
)

// eventHead is the beginning of a record, which can be read without decoding the rest.
// It shares the record's memory.
type eventHead struct {
	cluster uint64 // time
	wall    int64
	ns, id  string
	kind    EventType
	calm    bool // see presenceCalm
	failed  bool // see presenceFailed
}

func (e eventRecord) head() eventHead {
	c := record.Cutter(e)
	var h eventHead
	h.cluster = c.Uvarint()
	h.wall = c.Varint()
	h.ns = c.Text()
	h.id = c.Text()
	h.kind = EventType(c[0])

	if carried := c[1]; carried&eventPresence != 0 {
		presence := c[2]
		h.calm = presence&presenceCalm != 0
		h.failed = presence&presenceFailed != 0
	}
	return h
}

// cutFlags reads the part of a record between the id and the first Spec.
func cutFlags(c *record.Cutter) (kind EventType, carried, presence byte) {
	kind = EventType((*c)[0])
	carried = (*c)[1]
	*c = (*c)[2:]

	if carried&eventPresence != 0 {
		presence = (*c)[0]
		*c = (*c)[1:]
	}
	if presence&presenceSeen != 0 {
		c.Varint() // LastSeen
	}
	return kind, carried, presence
}

// weight returns how much a record counts towards Limits.EventBytes.
func (e eventRecord) weight() uint64 { return uint64(len(e)) + record.Overhead }

// appendEvent appends the record of an event at a cluster time. If the event has an end record,
// that record belongs to the lease ev.Before.
func appendEvent(dst []byte, ev *Event, cluster uint64) []byte {
	dst = binary.AppendUvarint(dst, cluster)
	dst = binary.AppendVarint(dst, ev.At)
	dst = record.AppendString(dst, ev.NS)
	dst = record.AppendString(dst, ev.ID)

	carried := ev.carried()
	dst = append(dst, byte(ev.Type), carried)
	if carried&eventPresence != 0 {
		dst = append(dst, ev.presence())
	}
	if ev.presence()&presenceSeen != 0 {
		dst = binary.AppendVarint(dst, ev.At-ev.LastSeen)
	}

	if carried&eventLease != 0 {
		dst = lease.AppendSpec(dst, &ev.Lease.Spec)
		dst = ev.appendLease(dst, ev.Lease)
	}
	if carried&eventBefore != 0 {
		if carried&eventSameSpec == 0 {
			dst = lease.AppendSpec(dst, &ev.Before.Spec)
		}
		dst = ev.appendLease(dst, ev.Before)
	}

	if end := ev.EndRecord; end != nil {
		dst = record.AppendString(dst, end.Leader)
		dst = record.AppendUvarints(dst, end.Term, end.LastRenewalAgeMS, end.OverdueMS, uint64(end.LeaderStallMS))
	}
	if carried&eventEvictedBy != 0 {
		dst = record.AppendString(dst, ev.EndRecord.EvictedBy)
	}
	if end := ev.EndRecord; end != nil && end.Failed {
		dst = record.AppendString(dst, end.Reason)
	}
	return dst
}

// carried returns the bits that say which parts the event has.
func (ev *Event) carried() byte {
	sameSpec := ev.Lease != nil && ev.Before != nil && ev.Lease.Spec.Equal(&ev.Before.Spec)
	bits := record.Bit(ev.Lease != nil, eventLease) |
		record.Bit(ev.Before != nil, eventBefore) |
		record.Bit(sameSpec, eventSameSpec) |
		record.Bit(ev.presence() != 0, eventPresence)

	if end := ev.EndRecord; end != nil {
		bits |= eventEnd |
			record.Bit(end.RenewedAt != 0, eventRenewed) |
			record.Bit(end.EvictedBy != "", eventEvictedBy) |
			record.Bit(end.Details != "", eventSpec)
	}
	return bits
}

// presence returns the bits of an event about a lease with relations, or about a failure.
func (ev *Event) presence() byte {
	bits := record.Bit(ev.OwnerFirst, presenceFirst) |
		record.Bit(ev.OwnerLast, presenceLast) |
		record.Bit(ev.OwnerStatus, presenceStatus)

	if end := ev.EndRecord; end != nil {
		bits |= record.Bit(end.WithParent, presenceWithParent) |
			record.Bit(ev.isCalmEnd(), presenceCalm) |
			record.Bit(end.Failed, presenceFailed)
	}
	return bits
}

// isCalmEnd reports whether the end in this event does not count towards flapping. People come and
// go, so of the leases with an owner only a device that falls silent or fails can flap.
func (ev *Event) isCalmEnd() bool {
	if ev.EndRecord.WithParent {
		return true
	}

	spec := &ev.Before.Spec
	isLostDevice := spec.IsDevice() && (ev.Type == EventExpired || ev.EndRecord.Failed)
	return spec.Owner != "" && !isLostDevice
}

// appendLease appends a lease without its Spec. Revisions and times are differences to
// those of the event, which makes most of them short.
func (ev *Event) appendLease(dst []byte, l *lease.Lease) []byte {
	dst = append(dst, byte(l.State)|byte(l.Resumes)<<4)
	dst = record.AppendString(dst, l.HeldReason)
	dst = record.AppendUvarints(dst, ev.Revision-l.Epoch, ev.Revision-l.Revision, l.Seq, uint64(l.TTL), l.Renewals, l.Missed)
	dst = binary.AppendVarint(dst, ev.At-l.GrantedAt)
	return binary.AppendVarint(dst, ev.At-l.RenewedAt)
}

// decode returns the event of that revision. The error is [record.ErrMalformed].
func (e eventRecord) decode(revision uint64) (Event, error) {
	r := record.NewReader([]byte(e))
	r.Uvarint() // the cluster time
	ev := Event{Revision: revision}
	ev.At = r.Varint()
	ev.NS = r.Text()
	ev.ID = r.Text()
	ev.Type = EventType(r.Byte())
	carried := r.Flags(eventAll)
	if !ev.Type.mayCarry(carried) {
		return Event{}, record.ErrMalformed
	}

	var presence byte
	if carried&eventPresence != 0 {
		presence = r.Flags(presenceAll)
	}
	ev.OwnerFirst = presence&presenceFirst != 0
	ev.OwnerLast = presence&presenceLast != 0
	ev.OwnerStatus = presence&presenceStatus != 0
	if presence&presenceSeen != 0 {
		ev.LastSeen = ev.At - r.Varint()
	}

	if carried&eventLease != 0 {
		ev.Lease = readEventLease(&r, &ev, lease.ReadSpec(&r))
		ev.Epoch = ev.Lease.Epoch
		ev.Service = ev.Lease.Spec.Service
	}
	if carried&eventBefore != 0 {
		ev.Before = readBefore(&r, &ev, carried)
	}

	if carried&eventEnd != 0 {
		ev.EndRecord = readEventEnd(&r, &ev)
		if carried&eventRenewed != 0 {
			ev.EndRecord.RenewedAt = ev.Before.RenewedAt
		}
		if carried&eventEvictedBy != 0 {
			ev.EndRecord.EvictedBy = r.Text()
		}
		if carried&eventSpec != 0 {
			ev.EndRecord.SetSpec(&ev.Before.Spec)
		}
		ev.EndRecord.WithParent = presence&presenceWithParent != 0
	}
	if presence&presenceFailed != 0 {
		if ev.Type != EventLeft {
			return Event{}, record.ErrMalformed
		}
		ev.EndRecord.Failed = true
		ev.EndRecord.Reason = r.Text()
	}
	return ev, r.Err()
}

// mayCarry reports whether an event of this type can have these parts.
func (t EventType) mayCarry(carried byte) bool {
	const both = eventLease | eventBefore
	carried &^= eventPresence
	if carried&eventEnd != 0 {
		carried &^= eventRenewed | eventSpec
	}
	if t == EventEvicted {
		carried &^= eventEvictedBy
	}

	parts := carried &^ eventSameSpec
	switch t {
	case EventRegistered:
		return carried == eventLease
	case EventUpdated, EventDraining, EventHeld, EventReleased:
		return parts == both
	case EventLeft, EventExpired, EventEvicted:
		return carried == eventBefore|eventEnd
	case EventReplaced:
		return parts == both|eventEnd
	}
	return false
}

// readEventLease reads what Event.appendLease wrote.
func readEventLease(r *record.Reader, ev *Event, spec lease.Spec) *lease.Lease {
	l := &lease.Lease{NS: ev.NS, ID: ev.ID, Spec: spec}
	states := lease.State(r.Byte())
	l.State = states & 0xf
	l.Resumes = states >> 4
	l.HeldReason = r.Text()
	l.Epoch = ev.Revision - r.Uvarint()
	l.Revision = ev.Revision - r.Uvarint()
	l.Seq = r.Uvarint()
	l.TTL = r.Uvarint32()
	l.Renewals = r.Uvarint()
	l.Missed = r.Uvarint()
	l.GrantedAt = ev.At - r.Varint()
	l.RenewedAt = ev.At - r.Varint()

	if !lease.ValidState(l.State, l.Resumes) {
		r.Fail()
	}
	return l
}

func readBefore(r *record.Reader, ev *Event, carried byte) *lease.Lease {
	if carried&eventSameSpec != 0 {
		return readEventLease(r, ev, ev.Lease.Spec)
	}
	return readEventLease(r, ev, lease.ReadSpec(r))
}

// readEventEnd reads the end record of ev.Before.
func readEventEnd(r *record.Reader, ev *Event) *lease.EndRecord {
	before := ev.Before
	end := &lease.EndRecord{
		NS:       ev.NS,
		ID:       ev.ID,
		Service:  before.Spec.Service,
		Epoch:    before.Epoch,
		Cause:    ev.Type.cause(),
		At:       ev.At,
		Revision: ev.Revision,
		LastSeq:  before.Seq,
		TTL:      before.TTL,
		Missed:   before.Missed,
	}

	end.Leader = r.Text()
	end.Term = r.Uvarint()
	end.LastRenewalAgeMS = r.Uvarint()
	end.OverdueMS = r.Uvarint()
	end.LeaderStallMS = r.Uvarint32()

	if ev.Lease == nil {
		ev.Epoch = end.Epoch
		ev.Service = end.Service
	}
	return end
}
