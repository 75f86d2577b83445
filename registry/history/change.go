package history

import (
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Traits has the facts about a lease on which the health of its service depends.
type Traits struct {
	State    lease.State // 0 for no lease
	Critical bool
	Nested   bool // see lease.Spec.IsNested
	lease.Marks
}

func traitsOf(id string, state lease.State, addressed bool, relations *lease.Relations) Traits {
	return Traits{State: state, Critical: relations.Check.Critical, Marks: relations.Marks(id, addressed)}
}

// packedTraits returns the traits of a lease with these details, which may be empty.
func packedTraits(id string, d lease.Details, state lease.State, port uint16, hasRelations bool) Traits {
	var relations lease.Relations
	if hasRelations {
		relations = d.Relations()
	}

	t := traitsOf(id, state, port != 0 || d.HasAddress(), &relations)
	t.Nested = d.IsNested(&relations)
	return t
}

// Outline is the part of a lease that a Change has.
type Outline struct {
	Traits
	Service         string
	Epoch, Revision uint64
	GrantedAt       int64 // Unix milliseconds
}

// Kind returns the kind of the lease, or 0 if there is none.
func (o *Outline) Kind(id string) lease.Kind {
	if o.State == 0 {
		return 0
	}
	return lease.KindOf(id, o.Service, o.Marks)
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
	clusterMS = c.Uvarint()
	wall = c.Varint()
	return clusterMS, wall
}

// Event returns the whole event.
func (e KeptEvent) Event() Event {
	ev, _ := e.record.decode(e.Revision) // it cannot fail: the record was encoded here, or checked by the load
	return ev
}

// Read overwrites ch with the event. Unlike Event, it does not allocate.
func (e KeptEvent) Read(ch *Change) {
	c := record.Cutter(e.record)
	c.Uvarint() // cluster time
	*ch = Change{Revision: e.Revision}
	ch.At = c.Varint()
	ch.NS = c.Text()
	ch.ID = c.Text()
	kind, carried, presence := cutFlags(&c)

	if carried&eventLease != 0 {
		outlineSpec(&c, ch.ID, &ch.After)
		outlineLease(&c, ch, &ch.After)
	}

	if carried&eventSameSpec != 0 {
		ch.Before = ch.After
	} else if carried&eventBefore != 0 {
		outlineSpec(&c, ch.ID, &ch.Before)
	}
	if carried&eventBefore != 0 {
		outlineLease(&c, ch, &ch.Before)
	}

	if carried&eventEnd != 0 {
		c.Text()    // leader
		c.Uvarint() // term
		ch.SilentMS = c.Uvarint()
		ch.Cause = kind.cause()

		end := lease.EndRecord{Cause: ch.Cause, Failed: presence&presenceFailed != 0}
		ch.Died = end.Died()
	}
}

// outlineSpec reads what lease.AppendSpec wrote.
func outlineSpec(c *record.Cutter, id string, o *Outline) {
	o.Service = c.Text()
	address := c.Text()
	port := c.Uvarint()
	for n := c.Uvarint(); n > 0; n-- {
		c.Text() // a tag
	}

	marked := false
	for n := c.Uvarint(); n > 0; n-- {
		if (lease.Pair{Key: c.Text(), Value: c.Text()}) == lease.ConsulMarker {
			marked = true
		}
	}

	var relations lease.Relations
	if port >= lease.PortWithRelations {
		relations = lease.CutRelations(c)
	}

	addressed := address != "" || port%lease.PortWithRelations != 0
	o.Traits = traitsOf(id, 0, addressed, &relations)
	o.Nested = relations.IsChild() && !marked
}

// outlineLease reads what Event.appendLease wrote.
func outlineLease(c *record.Cutter, ch *Change, o *Outline) {
	o.State = lease.State((*c)[0] & 0xf)
	*c = (*c)[1:]
	c.Text() // HeldReason
	o.Epoch = ch.Revision - c.Uvarint()
	o.Revision = ch.Revision - c.Uvarint()
	ch.Renewed = c.Uvarint() > 0 // Seq
	c.Uvarint()                  // TTL
	c.Uvarint()                  // Renewals
	c.Uvarint()                  // Missed
	o.GrantedAt = ch.At - c.Varint()
	c.Varint() // RenewedAt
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

// Read overwrites ch with the end. An end record lacks the state of the lease, so Read reports Alive.
func (e KeptEnd) Read(ch *Change) {
	end := e.record
	*ch = Change{
		Revision: end.Revision,
		NS:       end.NS,
		ID:       end.ID,
		At:       end.At,
		Before: Outline{
			Traits:    packedTraits(end.ID, end.Details, lease.Alive, end.Port, end.Details != ""),
			Service:   end.Service,
			Epoch:     end.Epoch,
			Revision:  end.Epoch,
			GrantedAt: end.grantedAt(),
		},
		Cause:    end.Cause,
		Died:     end.Died(),
		Renewed:  end.LastSeq > 0,
		SilentMS: end.LastRenewalAgeMS,
	}
}

// grantedAt returns the wall time of the grant. A record from below FleetRules lacks it, so the
// result is then an estimate that assumes three heartbeats per TTL.
func (e *End) grantedAt() int64 {
	if e.Granted != 0 {
		return e.Granted
	}

	renewed := e.At - int64(e.LastRenewalAgeMS)
	if e.RenewedAt != 0 {
		renewed = e.RenewedAt
	}
	renewals := int64(min(e.LastSeq-e.Missed, 1<<30))
	return renewed - renewals*int64(e.TTL/3)
}
