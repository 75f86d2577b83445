package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/leases"
	"github.com/rollcall/rollcall/registry/record"
)

// Parent names the lease with which a child ends. It is zero for a lease that is no child.
type Parent struct {
	ID    string
	Epoch uint64

	// Apply sets the fields below.
	OwnTTL    bool // the child also expires by itself
	SameOwner bool // the child is no device, but belongs to one
}

// OnClose says what happens to a lease when its holder closes its session. See LeaveIdle.
type OnClose struct {
	Leaves  bool
	GraceMS uint32
}

// IsDevice reports whether the lease keeps its owner online.
func (s *Spec) IsDevice() bool { return s.Owner != "" && !s.Parent.SameOwner }

// IsChild reports whether the lease has a parent.
func (s *Spec) IsChild() bool { return s.Parent.Epoch != 0 }

func (s *Spec) hasTies() bool {
	t := s.ties()
	return t.Any()
}

func (s *Spec) ties() leases.Ties {
	return leases.Ties{
		Owner: s.Owner, Parent: leases.Parent(s.Parent), OnClose: leases.OnClose(s.OnClose),
		Pinged: s.Pinged, Contends: s.Contends, Check: leases.Check(s.Check),
		Person: leases.Person{Status: uint8(s.Person.Status), Idle: s.Person.Idle, Profile: s.Person.Profile, Stamp: leases.Stamp(s.Person.Stamp), Writes: s.Person.writes},
	}
}

func (s *Spec) setTies(t *leases.Ties) {
	s.Owner, s.Parent, s.OnClose = t.Owner, Parent(t.Parent), OnClose(t.OnClose)
	s.Pinged, s.Contends, s.Check = t.Pinged, t.Contends, CheckResult(t.Check)
	s.Person = Person{Status: Status(t.Person.Status), Idle: t.Person.Idle, Profile: t.Person.Profile, Stamp: ProfileStamp(t.Person.Stamp), writes: t.Person.Writes}
}

func tiesSize(s *Spec) int {
	t := s.ties()
	return t.Size()
}

// resolveTies returns a Grant with what it inherits from its parent, or the code of a refusal.
func (s *State) resolveTies(c Grant) (*Grant, core.Code) {
	if p := &c.Spec.Parent; c.Spec.IsChild() {
		slot, alive := s.leases.FindID(s.parentNamespace(c.NS, p), p.ID)
		if !alive || s.leases.At(slot).Epoch != p.Epoch {
			return nil, core.NoParent
		}
		parent := s.leases.At(slot)
		if parent.IsChild() || parent.IsPinged() || p.ID == c.ID {
			return nil, core.BadParent
		}
		owner := parent.Ties().Owner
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
	profiles{s}.adopt(member{c.NS, c.Spec.Service, c.Spec.Owner}, &c.Spec.Person) // before a takeover ends the lease that has the newest
	return &c, core.OK
}

// indexTies adds a lease to the tables of children and owners, and unindexTies removes it.
func (s *State) indexTies(l *leases.Lease) {
	ties := l.Ties()
	if ties.IsChild() {
		s.addChild(l, ties.Parent.Epoch)
	}
	if ties.Owner != "" {
		s.owners.AddLease(s.leases.Group(l.Group).NS(), l, &ties)
	}
}

func (s *State) unindexTies(l *leases.Lease) {
	ties := l.Ties()
	if ties.IsChild() {
		s.families.children.Delete(kinOf(l, ties.Parent.Epoch))
	}
	if ties.Owner != "" {
		s.owners.RemoveLease(s.leases.Group(l.Group).NS(), l, &ties)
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
	if l := s.leases.At(slot); l.Seq > c.Seq || !c.Always && !l.Ties().OnClose.Leaves {
		return Result{Code: core.StaleSequence, Revision: s.core.Revision, CurrentSeq: l.Seq}
	}
	return s.endByCommand(slot, ending{cause: CauseLeft}, EventLeft)
}

// OnCloseOf returns Spec.OnClose of a live epoch.
func (s *State) OnCloseOf(epoch uint64) OnClose {
	slot, alive := s.leases.FindEpoch(epoch)
	if !alive {
		return OnClose{}
	}
	return OnClose(s.leases.At(slot).Ties().OnClose)
}
