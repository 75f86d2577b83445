package history

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// eventRecord is an event as the event log and the durable image keep it: one immutable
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
	eventRenewed   // the certificate has RenewedAt; from rules level 1 on
	eventEvictedBy // the certificate has EvictedBy; from rules level 2 on
	eventSpec      // the certificate has the Spec of Before; from PresenceRules on
	eventPresence  // a byte of the bits below follows
	eventAll       = 1<<iota - 1
)

// Bits of an event about a lease with ties, or about a failure.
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
	h := eventHead{cluster: c.Uvarint(), wall: c.Varint(), ns: c.Text(), id: c.Text()}
	if h.kind = EventType(c[0]); c[1]&eventPresence != 0 {
		h.calm, h.failed = c[2]&presenceCalm != 0, c[2]&presenceFailed != 0
	}
	return h
}

// weight returns how much a record counts towards Retention.EventBytes.
func (e eventRecord) weight() uint64 { return uint64(len(e)) + record.Overhead }

// appendEvent appends the record of an event at a cluster time. If the event has a
// certificate, that is of the lease ev.Before.
func appendEvent(dst []byte, ev *Event, cluster uint64) []byte {
	dst = binary.AppendVarint(binary.AppendUvarint(dst, cluster), ev.At)
	dst = record.AppendString(record.AppendString(dst, ev.NS), ev.ID)
	carried := ev.carried()
	dst = append(dst, byte(ev.Type), carried)
	if carried&eventPresence != 0 {
		dst = append(dst, ev.presence())
	}
	if ev.presence()&presenceSeen != 0 {
		dst = binary.AppendVarint(dst, ev.At-ev.LastSeen)
	}
	if carried&eventLease != 0 {
		dst = ev.appendLease(lease.AppendSpec(dst, &ev.Lease.Spec), ev.Lease)
	}
	if carried&eventBefore != 0 {
		if carried&eventSameSpec == 0 {
			dst = lease.AppendSpec(dst, &ev.Before.Spec)
		}
		dst = ev.appendLease(dst, ev.Before)
	}
	if c := ev.EndRecord; c != nil {
		dst = record.AppendString(dst, c.Leader)
		dst = record.AppendUvarints(dst, c.Term, c.LastRenewalAgeMS, c.OverdueMS, uint64(c.LeaderStallMS))
	}
	if carried&eventEvictedBy != 0 {
		dst = record.AppendString(dst, ev.EndRecord.EvictedBy)
	}
	if c := ev.EndRecord; c != nil && c.Failed {
		dst = record.AppendString(dst, c.Reason)
	}
	return dst
}

func (ev *Event) carried() byte {
	same := ev.Lease != nil && ev.Before != nil && ev.Lease.Spec.Equal(&ev.Before.Spec)
	return record.Bit(ev.Lease != nil, eventLease) | record.Bit(ev.Before != nil, eventBefore) |
		record.Bit(ev.EndRecord != nil, eventEnd) | record.Bit(same, eventSameSpec) |
		record.Bit(ev.EndRecord != nil && ev.EndRecord.RenewedAt != 0, eventRenewed) |
		record.Bit(ev.EndRecord != nil && ev.EndRecord.EvictedBy != "", eventEvictedBy) |
		record.Bit(ev.EndRecord != nil && ev.EndRecord.Details != "", eventSpec) | record.Bit(ev.presence() != 0, eventPresence)
}

// presence returns the bits of an event about a lease with ties, or about a failure. People come
// and go, so only a device that falls silent or fails can flap.
func (ev *Event) presence() byte {
	bits := record.Bit(ev.OwnerFirst, presenceFirst) | record.Bit(ev.OwnerLast, presenceLast) | record.Bit(ev.OwnerStatus, presenceStatus)
	if c := ev.EndRecord; c != nil {
		spec := &ev.Before.Spec
		calm := c.WithParent || spec.Owner != "" && !(spec.IsDevice() && (ev.Type == EventExpired || c.Failed))
		bits |= record.Bit(c.WithParent, presenceWithParent) | record.Bit(calm, presenceCalm) | record.Bit(c.Failed, presenceFailed)
	}
	return bits
}

// AppendLease appends a lease without its Spec. Revisions and times are differences to
// those of the event, which makes most of them short.
func (ev *Event) appendLease(dst []byte, l *lease.Lease) []byte {
	dst = record.AppendString(append(dst, byte(l.State)|byte(l.Resumes)<<4), l.HeldReason)
	dst = record.AppendUvarints(dst, ev.Revision-l.Epoch, ev.Revision-l.Revision, l.Seq, uint64(l.TTL), l.Renewals, l.Missed)
	return binary.AppendVarint(binary.AppendVarint(dst, ev.At-l.GrantedAt), ev.At-l.RenewedAt)
}

// decode returns the event of that revision. The error is [ErrMalformed].
func (e eventRecord) decode(revision uint64) (Event, error) {
	r := record.NewReader([]byte(e))
	r.Uvarint() // the cluster time
	ev := Event{Revision: revision, At: r.Varint(), NS: r.Text(), ID: r.Text(), Type: EventType(r.Byte())}
	carried := r.Flags(eventAll)
	if !ev.Type.mayCarry(carried) {
		return Event{}, record.ErrMalformed
	}
	var presence byte
	if carried&eventPresence != 0 {
		presence = r.Flags(presenceAll)
	}
	ev.OwnerFirst, ev.OwnerLast, ev.OwnerStatus = presence&presenceFirst != 0, presence&presenceLast != 0, presence&presenceStatus != 0
	if presence&presenceSeen != 0 {
		ev.LastSeen = ev.At - r.Varint()
	}
	if carried&eventLease != 0 {
		ev.Lease = readEventLease(&r, &ev, lease.ReadSpec(&r))
		ev.Epoch, ev.Service = ev.Lease.Epoch, ev.Lease.Spec.Service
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
		ev.EndRecord.Failed, ev.EndRecord.Reason = true, r.Text()
	}
	return ev, r.Err()
}

// mayCarry tells whether an event of this type can have these parts.
func (t EventType) mayCarry(carried byte) bool {
	const both = eventLease | eventBefore
	carried &^= eventPresence
	if carried&eventEnd != 0 {
		carried &^= eventRenewed | eventSpec
	}
	if t == EventEvicted {
		carried &^= eventEvictedBy
	}
	switch parts := carried &^ eventSameSpec; t {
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

func readEventLease(r *record.Reader, ev *Event, spec lease.Spec) *lease.Lease {
	states := lease.State(r.Byte())
	l := &lease.Lease{NS: ev.NS, ID: ev.ID, Spec: spec, State: states & 0xf, Resumes: states >> 4, HeldReason: r.Text()}
	l.Epoch, l.Revision = ev.Revision-r.Uvarint(), ev.Revision-r.Uvarint()
	l.Seq, l.TTL, l.Renewals, l.Missed = r.Uvarint(), r.Uvarint32(), r.Uvarint(), r.Uvarint()
	l.GrantedAt, l.RenewedAt = ev.At-r.Varint(), ev.At-r.Varint()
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

// readEventEnd reads the certificate of ev.Before.
func readEventEnd(r *record.Reader, ev *Event) *lease.EndRecord {
	b := ev.Before
	c := &lease.EndRecord{
		NS: ev.NS, ID: ev.ID, Service: b.Spec.Service, Epoch: b.Epoch, Cause: ev.Type.cause(), At: ev.At,
		Revision: ev.Revision, LastSeq: b.Seq, TTL: b.TTL, Missed: b.Missed, Leader: r.Text(),
	}
	c.Term, c.LastRenewalAgeMS, c.OverdueMS, c.LeaderStallMS = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint32()
	if ev.Lease == nil {
		ev.Epoch, ev.Service = c.Epoch, c.Service
	}
	return c
}
