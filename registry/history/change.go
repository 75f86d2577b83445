package history

import (
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Traits has the facts about a lease on which the health of its service depends.
type Traits struct {
	State     lease.State // 0 for no lease
	Critical  bool
	Pinged    bool
	Owned     bool
	Contends  bool
	Addressed bool // it has an address or a port
}

func traitsOf(state lease.State, addressed bool, ties *lease.Relations) Traits {
	return Traits{state, ties.Check.Critical, ties.Pinged, ties.Owner != "", ties.Contends, addressed}
}

// packedTraits returns the traits of a lease with these details, which may be empty.
func packedTraits(d lease.Details, state lease.State, port uint16, hasTies bool) Traits {
	var ties lease.Relations
	if hasTies {
		ties = d.Relations()
	}
	return traitsOf(state, port != 0 || d.HasAddress(), &ties)
}

// Outline is the part of a lease that a Change has.
type Outline struct {
	Traits
	Service         string
	Epoch, Revision uint64
	GrantedAt       int64 // Unix milliseconds
}

// Change is an event or an end record without the addresses, tags and texts. Its strings share the
// memory of the record.
type Change struct {
	Revision      uint64
	NS, ID        string
	At            int64   // Unix milliseconds
	Before, After Outline // zero if there is no such lease

	// If Before ended:
	Cause    lease.Cause
	Died     bool
	Renewed  bool   // it had sent a heartbeat
	SilentMS uint64 // since its last renewal
}

// KeptEvent refers to an event of the log. It may be used without the replica's lock.
type KeptEvent struct {
	record   eventRecord
	Revision uint64
}

// Time returns the cluster time and the wall time of the event.
func (e KeptEvent) Time() (clusterMS uint64, wall int64) {
	c := record.Cutter(e.record)
	return c.Uvarint(), c.Varint()
}

// Event returns the whole event.
func (e KeptEvent) Event() Event {
	ev, _ := e.record.decode(e.Revision) // it cannot fail: the record was encoded here, or checked by the load
	return ev
}

// AppendKeptEvents appends the kept events after a revision until dst is at its capacity. kept is
// false if an event after that revision is no longer kept.
func (r *Reader) AppendKeptEvents(dst []KeptEvent, after uint64) (_ []KeptEvent, kept bool) {
	g := &r.events
	if after < g.dropped.revision {
		return dst, false
	}
	for i := g.indexAfter(after); i < g.count && len(dst) < cap(dst); i++ {
		dst = append(dst, KeptEvent{g.at(i).record, g.at(i).revision})
	}
	return dst, true
}

// Read overwrites ch with the event. Unlike eventRecord.decode, it does not allocate.
func (e KeptEvent) Read(ch *Change) {
	c := record.Cutter(e.record)
	c.Uvarint()
	*ch = Change{Revision: e.Revision, At: c.Varint(), NS: c.Text(), ID: c.Text()}
	kind, carried := EventType(c[0]), c[1]
	var presence byte
	if c = c[2:]; carried&eventPresence != 0 {
		presence, c = c[0], c[1:]
	}
	if presence&presenceSeen != 0 {
		c.Varint()
	}
	if carried&eventLease != 0 {
		outlineSpec(&c, &ch.After)
		outlineLease(&c, ch, &ch.After)
	}
	if carried&eventSameSpec != 0 {
		ch.Before = ch.After
	} else if carried&eventBefore != 0 {
		outlineSpec(&c, &ch.Before)
	}
	if carried&eventBefore != 0 {
		outlineLease(&c, ch, &ch.Before)
	}
	if carried&eventEnd != 0 {
		c.Text() // the judge
		c.Uvarint()
		ch.Cause, ch.SilentMS = kind.cause(), c.Uvarint()
		ch.Died = (&lease.EndRecord{Cause: ch.Cause, Failed: presence&presenceFailed != 0}).Died()
	}
}

// outlineSpec reads what AppendSpec wrote.
func outlineSpec(c *record.Cutter, b *Outline) {
	b.Service = c.Text()
	address, port := c.Text(), c.Uvarint()
	for n := c.Uvarint(); n > 0; n-- {
		c.Text()
	}
	for n := 2 * c.Uvarint(); n > 0; n-- {
		c.Text()
	}
	var ties lease.Relations
	if port >= lease.PortWithRelations {
		ties = lease.CutRelations(c)
	}
	b.Traits = traitsOf(0, address != "" || port%lease.PortWithRelations != 0, &ties)
}

// outlineLease reads what Event.AppendLease wrote.
func outlineLease(c *record.Cutter, ch *Change, b *Outline) {
	b.State, *c = lease.State((*c)[0]&0xf), (*c)[1:]
	c.Text()
	b.Epoch, b.Revision = ch.Revision-c.Uvarint(), ch.Revision-c.Uvarint()
	ch.Renewed = c.Uvarint() > 0
	c.Uvarint() // the TTL, and the renewals that came and were missed
	c.Uvarint()
	c.Uvarint()
	b.GrantedAt = ch.At - c.Varint()
	c.Varint()
}

// KeptEnd refers to an end record. It may be used without the replica's lock.
type KeptEnd struct {
	record          *End
	Revision, Epoch uint64
}

// Time returns the cluster time and the wall time of the end.
func (e KeptEnd) Time() (clusterMS uint64, wall int64) { return e.record.ended, e.record.At }

// EndRecord returns the whole end record, which must not be changed.
func (e KeptEnd) EndRecord() *lease.EndRecord { return &e.record.EndRecord }

// Read overwrites ch with the end. An end record lacks the state of the lease, for which it gives
// Alive. One from below FleetRules also lacks the time of the grant, which it estimates from three
// heartbeats per TTL.
func (e KeptEnd) Read(ch *Change) {
	c := &e.record.EndRecord
	granted := c.At - int64(c.LastRenewalAgeMS)
	if c.RenewedAt != 0 {
		granted = c.RenewedAt
	}
	granted -= int64(min(c.LastSeq-c.Missed, 1<<30)) * int64(c.TTL/3)
	if e.record.Granted != 0 {
		granted = e.record.Granted
	}
	*ch = Change{
		Revision: c.Revision, NS: c.NS, ID: c.ID, At: c.At,
		Before: Outline{packedTraits(c.Details, lease.Alive, c.Port, c.Details != ""), c.Service, c.Epoch, c.Epoch, granted},
		Cause:  c.Cause, Died: c.Died(), Renewed: c.LastSeq > 0, SilentMS: c.LastRenewalAgeMS,
	}
}
