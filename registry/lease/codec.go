package lease

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/record"
)

// PortWithRelations is added to the port of an encoded Spec if relations follow its other fields.
const PortWithRelations = 1 << 16

// AppendSpec appends a Spec, for a command, a result or an event.
func AppendSpec(dst []byte, s *Spec) []byte {
	port := uint64(s.Port)
	hasRelations := s.HasRelations()
	if hasRelations {
		port += PortWithRelations
	}

	dst = record.AppendString(dst, s.Service)
	dst = record.AppendString(dst, s.Address)
	dst = binary.AppendUvarint(dst, port)
	dst = record.AppendStrings(dst, s.Tags)
	dst = AppendPairs(dst, s.Meta)
	if hasRelations {
		relations := s.Relations()
		dst = relations.Append(dst)
	}
	return dst
}

// ReadSpec reads a Spec that AppendSpec wrote.
func ReadSpec(r *record.Reader) Spec {
	var s Spec
	s.Service = r.Text()
	s.Address = r.Text()
	port := r.Uvarint()
	s.Port = uint16(port)
	s.Tags = r.Texts()
	s.Meta = ReadPairs(r)

	if port >= 2*PortWithRelations {
		r.Fail()
	} else if port >= PortWithRelations {
		relations := readRelations(r)
		s.setRelations(&relations)
	}
	return s
}

// SpecSize returns about how many bytes AppendSpec appends.
func SpecSize(s *Spec) int { return len(s.Service) + s.detailsSize() }

// AppendPairs appends the length of a list and its pairs.
func AppendPairs(dst []byte, list []Pair) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, p := range list {
		dst = record.AppendString(dst, p.Key)
		dst = record.AppendString(dst, p.Value)
	}
	return dst
}

// ReadPairs reads a list that AppendPairs wrote. It returns nil for none.
func ReadPairs(r *record.Reader) []Pair {
	n := r.Count(2)
	if n == 0 {
		return nil
	}

	list := make([]Pair, n)
	for i := range list {
		list[i] = Pair{Key: r.Text(), Value: r.Text()}
	}
	return list
}

// PairsSize returns about how many bytes AppendPairs appends.
func PairsSize(list []Pair) (n int) {
	for _, p := range list {
		n += len(p.Key) + len(p.Value) + 4
	}
	return n
}

// AppendLease appends a lease without its slot, which means nothing on another node.
func AppendLease(dst []byte, l *Lease) []byte {
	dst = record.AppendString(dst, l.NS)
	dst = record.AppendString(dst, l.ID)
	dst = AppendSpec(dst, &l.Spec)
	dst = append(dst, byte(l.State), byte(l.Resumes))
	dst = record.AppendString(dst, l.HeldReason)
	dst = record.AppendUvarints(dst, l.Epoch, l.Seq, uint64(l.TTL), l.Renewals, l.Missed, l.Revision)
	dst = binary.AppendVarint(dst, l.GrantedAt)
	return binary.AppendVarint(dst, l.RenewedAt)
}

// ReadLease reads a lease that AppendLease wrote.
func ReadLease(r *record.Reader) Lease {
	return Lease{
		NS:         r.Text(),
		ID:         r.Text(),
		Spec:       ReadSpec(r),
		State:      State(r.Byte()),
		Resumes:    State(r.Byte()),
		HeldReason: r.Text(),
		Epoch:      r.Uvarint(),
		Seq:        r.Uvarint(),
		TTL:        r.Uvarint32(),
		Renewals:   r.Uvarint(),
		Missed:     r.Uvarint(),
		Revision:   r.Uvarint(),
		GrantedAt:  r.Varint(),
		RenewedAt:  r.Varint(),
	}
}

// Flags in the byte of an end record's cause. They say which optional fields follow.
const (
	endRenewed    = 0x80 // RenewedAt, from rules level 1 on
	endEvictedBy  = 0x40 // EvictedBy, from rules level 2 on
	endSpec       = 0x20 // the port and the details, from PresenceRules on
	endWithParent = 0x10 // nothing follows
	endFailed     = 0x08 // Reason, from FailureRules on

	endFlags = endRenewed | endEvictedBy | endSpec | endWithParent | endFailed
)

// AppendEndRecord appends an end record.
func AppendEndRecord(dst []byte, e *EndRecord) []byte {
	flags := record.Bit(e.RenewedAt != 0, endRenewed)
	flags |= record.Bit(e.EvictedBy != "", endEvictedBy)
	flags |= record.Bit(e.Details != "", endSpec)
	flags |= record.Bit(e.WithParent, endWithParent)
	flags |= record.Bit(e.Failed, endFailed)

	dst = record.AppendString(dst, e.NS)
	dst = record.AppendString(dst, e.ID)
	dst = record.AppendString(dst, e.Service)
	dst = append(dst, byte(e.Cause)|flags)
	dst = record.AppendString(dst, e.Leader)
	dst = binary.AppendVarint(dst, e.At)
	dst = record.AppendUvarints(dst,
		e.Epoch, e.Revision, e.Term, e.LastSeq, e.LastRenewalAgeMS,
		uint64(e.TTL), e.OverdueMS, e.Missed, uint64(e.LeaderStallMS),
	)

	if e.RenewedAt != 0 {
		dst = binary.AppendVarint(dst, e.At-e.RenewedAt)
	}
	if e.EvictedBy != "" {
		dst = record.AppendString(dst, e.EvictedBy)
	}
	if e.Details != "" {
		dst = binary.AppendUvarint(dst, uint64(e.Port))
		dst = record.AppendString(dst, string(e.Details))
	}
	if e.Failed {
		dst = record.AppendString(dst, e.Reason)
	}
	return dst
}

// ReadEndRecord reads an end record that AppendEndRecord wrote.
func ReadEndRecord(r *record.Reader) EndRecord {
	var e EndRecord
	e.NS = r.Text()
	e.ID = r.Text()
	e.Service = r.Text()

	flags := r.Byte()
	e.Cause = Cause(flags &^ endFlags)
	e.WithParent = flags&endWithParent != 0
	e.Failed = flags&endFailed != 0

	e.Leader = r.Text()
	e.At = r.Varint()
	e.Epoch = r.Uvarint()
	e.Revision = r.Uvarint()
	e.Term = r.Uvarint()
	e.LastSeq = r.Uvarint()
	e.LastRenewalAgeMS = r.Uvarint()
	e.TTL = r.Uvarint32()
	e.OverdueMS = r.Uvarint()
	e.Missed = r.Uvarint()
	e.LeaderStallMS = r.Uvarint32()

	if flags&endRenewed != 0 {
		e.RenewedAt = e.At - r.Varint()
	}
	if flags&endEvictedBy != 0 {
		e.EvictedBy = r.Text()
	}
	if flags&endSpec != 0 {
		e.Port = r.Uvarint16()
		details := record.NewReader(r.Bytes())
		spec := readDetails(&details)
		if details.Err() != nil {
			r.Fail()
		}
		e.Details = spec.Details()
	}
	if e.Failed {
		e.Reason = r.Text()
	}
	return e
}
