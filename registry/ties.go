package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// resolveRelations returns a Grant with what it inherits from its parent, or the code of a refusal.
func (s *State) resolveRelations(c Grant) (*Grant, core.Code) {
	if p := &c.Spec.Parent; c.Spec.IsChild() {
		slot, alive := s.leases.FindID(s.parentNamespace(c.NS, p), p.ID)
		if !alive || s.leases.At(slot).Epoch != p.Epoch {
			return nil, core.NoParent
		}
		parent := s.leases.At(slot)
		if parent.IsChild() || parent.IsPinged() || p.ID == c.ID {
			return nil, core.BadParent
		}
		owner := parent.Relations().Owner
		if c.Spec.Owner == "" {
			c.Spec.Owner = owner
		}
		p.OwnTTL, p.SameOwner = c.TTL != 0, owner != "" && owner == c.Spec.Owner
		if !p.OwnTTL {
			c.TTL = parent.TTL
		}
	}
	if s.overOwnerLimit(&c) {
		return nil, core.OverOwnerLimit
	}
	s.presence.AdoptProfile(c.NS, c.Spec.Service, c.Spec.Owner, &c.Spec.Person) // before a takeover ends the lease that has the newest
	return &c, core.OK
}

// indexOwner counts a lease for its owner, if it has one.
func (s *State) indexOwner(l *lease.Live) {
	if relations := l.Relations(); relations.Owner != "" {
		s.presence.AddLease(s.leases.Group(l.Group).NS(), l, &relations)
	}
}

func (s *State) unindexOwner(l *lease.Live) {
	ties := l.Relations()
	if ties.Owner != "" {
		s.presence.RemoveLease(s.leases.Group(l.Group).NS(), l, &ties)
	}
}

// LeaveIdle ends a lease with Spec.OnClose whose holder has closed its session, unless the lease
// was renewed beyond Seq. The codes are those of Leave, and StaleSequence.
type LeaveIdle struct {
	Leave Leave // without a failure
	Seq   uint64
	// Always ends a lease without Spec.OnClose, too: the ticket of its session has ended.
	Always bool
}

func (*LeaveIdle) rules() uint32  { return core.PresenceRules }
func (*LeaveIdle) effect() effect { return changesRecords }
func (c *LeaveIdle) size() int    { return c.Leave.size() }

func (c *LeaveIdle) encode(dst []byte) []byte {
	dst = record.AppendUvarints(record.AppendString(record.AppendString(kindLeaveIdle.append(dst), c.Leave.NS), c.Leave.ID), c.Leave.Epoch, c.Seq)
	return append(dst, record.Bit(c.Always, 1))
}

func (*LeaveIdle) decode(r *reader, _ commandKind) Command {
	return &LeaveIdle{Leave{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint()}, r.Uvarint(), r.Flags(1) != 0}
}

func (c *LeaveIdle) apply(s *State) Result {
	slot, alive := s.leases.FindID(c.Leave.NS, c.Leave.ID)
	if !alive || s.leases.At(slot).Epoch != c.Leave.Epoch {
		return s.deadEpochResult(c.Leave.NS, c.Leave.ID, c.Leave.Epoch)
	}
	if l := s.leases.At(slot); l.Seq > c.Seq || !c.Always && !l.Relations().OnClose.Leaves {
		return Result{Code: core.StaleSequence, Revision: s.core.Revision, CurrentSeq: l.Seq}
	}
	return s.endByCommand(slot, ending{cause: lease.CauseLeft}, history.EventLeft)
}
