package query

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// Row is one lease of a list, with the hints of this node. Its id, address, tags and meta
// are still packed, so that a thousand rows can be copied quickly while the replica is
// locked. The packed string is shared with the registry. It never changes, so a row may be
// kept.
type Row struct {
	NS, Service string
	HeldReason  string // with Held
	packed      lease.Packed
	Epoch, Seq  uint64
	Renewals    uint64
	Missed      uint64
	Revision    uint64 // of the last change other than a renewal
	GrantedAt   int64  // Unix milliseconds
	RenewedAt   int64  // Unix milliseconds
	RemainingMS int64  // by this node's tracker; negative when it is past its TTL
	TTL         uint32 // milliseconds
	Port        uint16
	State       lease.State
	Resumes     lease.State // with Held: its state after a renewal
	Flapping    bool
}

// ID returns the id of the lease.
func (r *Row) ID() string { return r.packed.ID() }

// ByTicket is Lease.ByTicket for a row. It unpacks nothing.
func (r *Row) ByTicket() bool { return r.packed.ByTicket() }

// Size returns about how many bytes the id, address, tags and meta have together.
func (r *Row) Size() int { return len(r.packed) }

// Spec writes what the holder registered to spec, and reuses its slices.
func (r *Row) Spec(spec *lease.Spec) {
	spec.Unpack(r.packed.Details())
	spec.Service = r.Service
	spec.Port = r.Port
}

// Lease returns the row as a Lease, without Slot.
func (r *Row) Lease() (l lease.Lease) {
	r.CopyTo(&l)
	return l
}

// CopyTo is Lease for many rows: it writes the row to l, and reuses the slices of l.Spec.
func (r *Row) CopyTo(l *lease.Lease) {
	l.NS = r.NS
	l.ID = r.ID()
	l.State = r.State
	l.HeldReason = r.HeldReason
	l.Resumes = r.Resumes
	l.Epoch = r.Epoch
	l.Seq = r.Seq
	l.TTL = r.TTL
	l.Revision = r.Revision
	l.GrantedAt = r.GrantedAt
	l.RenewedAt = r.RenewedAt
	l.Renewals = r.Renewals
	l.Missed = r.Missed
	r.Spec(&l.Spec)
}

// Rows is a faster List. It appends the leases of a page to rows instead of adding them to
// the Page. It sets Query.Now to the cluster time at mono.
func (r *Reader) Rows(q Query, mono time.Duration, rows []Row) ([]Row, Page) {
	q.Now = r.expiry.ClusterNow(mono)
	set, ok := q.smallestSet(r.leases)
	if !ok {
		return rows, Page{}
	}

	now := r.expiry.Read(mono)
	l := listing{reader: r, query: &q, budget: candidatesMax}
	l.addLease = func(slot uint32) {
		rows = append(rows, Row{})
		row := &rows[len(rows)-1]
		r.fillRow(row, slot)
		row.RemainingMS = r.expiry.RemainingAt(slot, now)
		row.Flapping = r.history.Flapping(row.NS, row.ID(), q.Now)
	}

	l.visitSet(set)
	return rows, l.page
}

// fillRow fills in a row, except for the hints of this node.
func (r *Reader) fillRow(row *Row, slot uint32) {
	l := r.leases.At(slot)
	g := r.leases.Group(l.Group)

	row.NS = g.NS()
	row.Service = g.Service
	row.packed = l.Packed
	row.Epoch = l.Epoch
	row.Seq = l.Seq
	row.Renewals = l.Renewals
	row.Missed = l.Missed()
	row.Revision = l.Revision
	row.GrantedAt = l.Granted
	row.RenewedAt = r.leases.RenewedAt(l)
	row.TTL = l.TTL
	row.Port = l.Port
	row.State = l.State

	if l.State == lease.Held {
		row.HeldReason = r.leases.HeldReason(l)
		row.Resumes = l.Resumes()
	}
}
