package lease

import (
	"slices"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
)

// Lease is a copy of one live lease, for readers.
type Lease struct {
	NS, ID     string
	Spec       Spec
	State      State
	HeldReason string // with Held
	Resumes    State  // with Held: its state after a renewal, Alive or Draining
	Epoch, Seq uint64
	TTL        uint32 // milliseconds
	GrantedAt  int64  // Unix milliseconds
	RenewedAt  int64  // Unix milliseconds; GrantedAt before the first renewal
	Renewals   uint64
	Missed     uint64 // seqs that never arrived
	Revision   uint64 // of the last change other than a renewal

	// Slot is the position of the lease in this replica's Table. It also finds the lease's deadline.
	Slot uint32
}

// Drains reports whether the holder drains the lease, also while it is held.
func (l *Lease) Drains() bool { return l.State == Draining || l.Resumes == Draining }

// IsDrained reports whether the lease drains for a reason other than a critical check.
func (l *Lease) IsDrained() bool { return l.Drains() && !l.Spec.Check.Critical }

// ByTicket reports whether the lease is a ticket's: it has an owner, and an id that the tickets of
// this owner may write. Discovery and protection ignore such a lease.
func (l *Lease) ByTicket() bool { return ticketid.Matches(l.ID, l.Spec.Owner) }

// IsPersonal reports whether the lease stands for a person: it has an owner other than its id, and no
// port. A lease that owns itself is a device of a fleet. Discovery sends requests to a lease with a
// port, whoever owns it.
func (l *Lease) IsPersonal() bool { return IsPersonal(l.ID, l.Spec.Owner, l.Spec.Port) }

// IsPersonal is Lease.IsPersonal for a lease with this id, owner and port.
func IsPersonal(id, owner string, port uint16) bool { return owner != "" && owner != id && port == 0 }

// IsProtectable reports whether the lease can be held. See Live.IsProtectable.
func (l *Lease) IsProtectable() bool { return !l.Spec.IsChild() && !l.Spec.Pinged && !l.ByTicket() }

// SameContent reports whether two leases have the same state and Spec.
func SameContent(a, b *Lease) bool {
	return a.State == b.State && a.Resumes == b.Resumes && a.Spec.Equal(&b.Spec)
}

// metaWeight is the key in a lease's meta for the weight of its SRV record.
const metaWeight = "weight"

// Traffic returns the fields of a lease that decide whether it gets traffic, where, and how much. It
// omits the rest of the meta, because the results of a batch must fit into one frame.
func (l *Lease) Traffic() Lease {
	traffic := Lease{
		State:   l.State,
		Resumes: l.Resumes,
		Spec: Spec{
			Address: l.Spec.Address,
			Port:    l.Spec.Port,
			Tags:    l.Spec.Tags,
			Check:   CheckResult{Critical: l.Spec.Check.Critical},
		},
	}

	if i := slices.IndexFunc(l.Spec.Meta, func(p Pair) bool { return p.Key == metaWeight }); i >= 0 {
		traffic.Spec.Meta = []Pair{l.Spec.Meta[i]}
	}
	return traffic
}

// maxMarginMS is the longest margin.
const maxMarginMS = 100

// MarginMS returns how much longer than its TTL a silent lease lives.
func MarginMS(ttl uint32) uint32 { return min(maxMarginMS, ttl/10) }
