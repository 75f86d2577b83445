package lease

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/record"
)

// PortWithRelations is added to the port of an encoded Spec if ties follow its other fields.
const PortWithRelations = 1 << 16

// AppendSpec appends a Spec, for a command, a result or an event.
func AppendSpec(dst []byte, s *Spec) []byte {
	port, tied := uint64(s.Port), s.HasRelations()
	if tied {
		port += PortWithRelations
	}
	dst = binary.AppendUvarint(record.AppendString(record.AppendString(dst, s.Service), s.Address), port)
	dst = AppendPairs(record.AppendStrings(dst, s.Tags), s.Meta)
	if tied {
		ties := s.Relations()
		dst = ties.Append(dst)
	}
	return dst
}

// ReadSpec reads what AppendSpec has appended.
func ReadSpec(r *record.Reader) Spec {
	s := Spec{Service: r.Text(), Address: r.Text()}
	port := r.Uvarint()
	s.Port, s.Tags, s.Meta = uint16(port), r.Texts(), ReadPairs(r)
	if port >= 2*PortWithRelations {
		r.Fail()
	} else if port >= PortWithRelations {
		ties := readRelations(r)
		s.setRelations(&ties)
	}
	return s
}

// SpecSize returns about how many bytes AppendSpec appends.
func SpecSize(s *Spec) int { return len(s.Service) + s.detailsSize() }

// PairsSize returns about how many bytes AppendPairs appends.
func PairsSize(list []Pair) (n int) {
	for _, p := range list {
		n += len(p.Key) + len(p.Value) + 4
	}
	return n
}

// AppendLease appends a lease without its slot, which means nothing on another node.
func AppendLease(dst []byte, l *Lease) []byte {
	dst = record.AppendString(record.AppendString(dst, l.NS), l.ID)
	dst = AppendSpec(dst, &l.Spec)
	dst = record.AppendString(append(dst, byte(l.State), byte(l.Resumes)), l.HeldReason)
	dst = record.AppendUvarints(dst, l.Epoch, l.Seq, uint64(l.TTL), l.Renewals, l.Missed, l.Revision)
	return binary.AppendVarint(binary.AppendVarint(dst, l.GrantedAt), l.RenewedAt)
}

// ReadLease reads what AppendLease has appended.
func ReadLease(r *record.Reader) Lease {
	l := Lease{NS: r.Text(), ID: r.Text(), Spec: ReadSpec(r)}
	l.State, l.Resumes, l.HeldReason = State(r.Byte()), State(r.Byte()), r.Text()
	l.Epoch, l.Seq, l.TTL = r.Uvarint(), r.Uvarint(), r.Uvarint32()
	l.Renewals, l.Missed, l.Revision = r.Uvarint(), r.Uvarint(), r.Uvarint()
	l.GrantedAt, l.RenewedAt = r.Varint(), r.Varint()
	return l
}

// Bits in the byte of a certificate's cause, which say what follows its other fields.
const (
	endRenewed    = 0x80 // RenewedAt, from rules level 1 on
	endEvictedBy  = 0x40 // EvictedBy, from rules level 2 on
	endSpec       = 0x20 // the port and the details, from PresenceRules on
	endWithParent = 0x10 // nothing follows
	endFailed     = 0x08 // Reason, from FailureRules on
)

// AppendEndRecord appends an end record.
func AppendEndRecord(dst []byte, c *EndRecord) []byte {
	dst = record.AppendString(record.AppendString(record.AppendString(dst, c.NS), c.ID), c.Service)
	follows := record.Bit(c.RenewedAt != 0, endRenewed) | record.Bit(c.EvictedBy != "", endEvictedBy) |
		record.Bit(c.Details != "", endSpec) | record.Bit(c.WithParent, endWithParent) | record.Bit(c.Failed, endFailed)
	dst = record.AppendString(append(dst, byte(c.Cause)|follows), c.Leader)
	dst = binary.AppendVarint(dst, c.At)
	dst = record.AppendUvarints(dst,
		c.Epoch, c.Revision, c.Term, c.LastSeq, c.LastRenewalAgeMS,
		uint64(c.TTL), c.OverdueMS, c.Missed, uint64(c.LeaderStallMS),
	)
	if c.RenewedAt != 0 {
		dst = binary.AppendVarint(dst, c.At-c.RenewedAt)
	}
	if c.EvictedBy != "" {
		dst = record.AppendString(dst, c.EvictedBy)
	}
	if c.Details != "" {
		dst = record.AppendString(binary.AppendUvarint(dst, uint64(c.Port)), string(c.Details))
	}
	if c.Failed {
		dst = record.AppendString(dst, c.Reason)
	}
	return dst
}

// ReadEndRecord reads what AppendEndRecord has appended.
func ReadEndRecord(r *record.Reader) EndRecord {
	c := EndRecord{NS: r.Text(), ID: r.Text(), Service: r.Text(), Cause: Cause(r.Byte()), Leader: r.Text()}
	renewed, evictedBy := c.Cause&endRenewed != 0, c.Cause&endEvictedBy != 0
	hasSpec := c.Cause&endSpec != 0
	c.WithParent, c.Failed = c.Cause&endWithParent != 0, c.Cause&endFailed != 0
	c.Cause &^= endRenewed | endEvictedBy | endSpec | endWithParent | endFailed
	c.At = r.Varint()
	c.Epoch, c.Revision, c.Term = r.Uvarint(), r.Uvarint(), r.Uvarint()
	c.LastSeq, c.LastRenewalAgeMS, c.TTL = r.Uvarint(), r.Uvarint(), r.Uvarint32()
	c.OverdueMS, c.Missed, c.LeaderStallMS = r.Uvarint(), r.Uvarint(), r.Uvarint32()
	if renewed {
		c.RenewedAt = c.At - r.Varint()
	}
	if evictedBy {
		c.EvictedBy = r.Text()
	}
	if hasSpec {
		port, inner := r.Uvarint16(), record.NewReader(r.Bytes())
		spec := readDetails(&inner)
		if inner.Err() != nil {
			r.Fail()
		}
		c.Details, c.Port = spec.Details(), port
	}
	if c.Failed {
		c.Reason = r.Text()
	}
	return c
}
