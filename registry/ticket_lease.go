package registry

import "github.com/rollcall/rollcall/internal/lib/ticketid"

// ByTicket reports whether the lease is a ticket's: it has an owner, and an id that the tickets of
// this owner may write. Such a lease is no target of discovery, and no part of a Protection.
func (l *Lease) ByTicket() bool { return ticketid.Matches(l.ID, l.Spec.Owner) }

// ByTicket is Lease.ByTicket for a row. It unpacks nothing.
func (r *Row) ByTicket() bool { return r.said.byTicket() }

func (l *lease) byTicket() bool { return l.marks&tied != 0 && l.packed.byTicket() }

func (p packed) byTicket() bool { return ticketid.Matches(p.id(), p.details().ties().Owner) }
