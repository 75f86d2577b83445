package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/record"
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
	return s.Owner != "" || s.IsChild() || s.OnClose.Leaves || s.Pinged || s.Check.Critical || s.Contends || s.Person != Person{}
}

// tieMarks returns the marks by which a live lease tells its ties without being unpacked.
func (s *Spec) tieMarks() mark {
	return mark(record.Bit(s.hasTies(), byte(tied)) | record.Bit(s.IsChild(), byte(child)) |
		record.Bit(s.IsChild() && !s.Parent.OwnTTL, byte(follows)) | record.Bit(s.Pinged, byte(pinged)))
}

// Bits that begin the encoded ties. They are a uvarint.
const (
	tieParent = 1 << iota
	tieOwnTTL
	tieSameOwner
	tieLeaves
	tiePinged
	tieCritical
	tieContends
	tiePerson

	tieAll = 1<<iota - 1
)

// appendTies appends nothing for a Spec without ties, which keeps its encoding of earlier levels.
func appendTies(dst []byte, s *Spec) []byte {
	if !s.hasTies() {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(record.Bit(s.IsChild(), tieParent)|record.Bit(s.Parent.OwnTTL, tieOwnTTL)|
		record.Bit(s.Parent.SameOwner, tieSameOwner)|record.Bit(s.OnClose.Leaves, tieLeaves)|
		record.Bit(s.Pinged, tiePinged)|record.Bit(s.Check.Critical, tieCritical)|record.Bit(s.Contends, tieContends)|
		record.Bit(s.Person != Person{}, tiePerson)))
	dst = record.AppendString(dst, s.Owner)
	if s.IsChild() {
		dst = binary.AppendUvarint(record.AppendString(dst, s.Parent.ID), s.Parent.Epoch)
	}
	if s.OnClose.Leaves {
		dst = binary.AppendUvarint(dst, uint64(s.OnClose.GraceMS))
	}
	if s.Check.Critical {
		dst = record.AppendString(dst, s.Check.Output)
	}
	if s.Person != (Person{}) {
		dst = s.Person.append(dst)
	}
	return dst
}

func tiesSize(s *Spec) int {
	if !s.hasTies() {
		return 0
	}
	return len(s.Owner) + len(s.Parent.ID) + len(s.Check.Output) + len(s.Person.Profile) + 32
}

func (r *reader) ties(s *Spec) {
	bits := r.Uvarint()
	s.Owner = r.Text()
	if bits&tieParent != 0 {
		s.Parent = Parent{r.Text(), r.Uvarint(), bits&tieOwnTTL != 0, bits&tieSameOwner != 0}
	}
	if bits&tieLeaves != 0 {
		s.OnClose = OnClose{true, r.Uvarint32()}
	}
	s.Pinged, s.Contends = bits&tiePinged != 0, bits&tieContends != 0
	if bits&tieCritical != 0 {
		s.Check = CheckResult{true, r.Text()}
	}
	if bits&tiePerson != 0 {
		s.Person = Person{Status(r.Byte()), r.Flags(1) != 0, r.Text()}
	}
	if bits > tieAll || !s.hasTies() || s.IsChild() != (bits&tieParent != 0) {
		r.Fail()
	}
}

// ties reads the end of a packed string, which may be empty.
func (c cutter) ties(s *Spec) {
	s.Owner, s.Parent, s.OnClose, s.Pinged, s.Check, s.Contends, s.Person = "", Parent{}, OnClose{}, false, CheckResult{}, false, Person{}
	if len(c) == 0 {
		return
	}
	bits := byte(c.uvarint())
	s.Owner = c.string()
	if bits&tieParent != 0 {
		s.Parent = Parent{c.string(), c.uvarint(), bits&tieOwnTTL != 0, bits&tieSameOwner != 0}
	}
	if bits&tieLeaves != 0 {
		s.OnClose = OnClose{true, uint32(c.uvarint())}
	}
	s.Pinged, s.Contends = bits&tiePinged != 0, bits&tieContends != 0
	if bits&tieCritical != 0 {
		s.Check = CheckResult{true, c.string()}
	}
	if bits&tiePerson != 0 {
		s.Person.Status, s.Person.Idle, c = Status(c[0]), c[1] != 0, c[2:]
		s.Person.Profile = c.string()
	}
}

// ties returns a Spec that has only the ties of the lease. It does not allocate.
func (l *lease) ties() Spec {
	if l.marks&tied == 0 {
		return Spec{}
	}
	return l.packed.details().ties()
}

func (d details) ties() (s Spec) {
	if d == "" {
		return s
	}
	c := cutter(d)
	c.string()
	for n := c.uvarint(); n > 0; n-- {
		c.string()
	}
	for n := 2 * c.uvarint(); n > 0; n-- {
		c.string()
	}
	c.ties(&s)
	return s
}

// resolveTies returns a Grant with what it inherits from its parent, or the code of a refusal.
func (s *State) resolveTies(c Grant) (*Grant, Code) {
	if p := &c.Spec.Parent; c.Spec.IsChild() {
		slot, alive := s.findID(s.parentNamespace(c.NS, p), p.ID)
		if !alive || s.leases.at(slot).epoch != p.Epoch && !(planted && s.core.Faults.OldParentAccepted) {
			return nil, NoParent
		}
		parent := s.leases.at(slot)
		if parent.marks&(child|pinged) != 0 || p.ID == c.ID {
			return nil, BadParent
		}
		owner := parent.ties().Owner
		if c.Spec.Owner == "" {
			c.Spec.Owner = owner
		}
		p.OwnTTL, p.SameOwner = c.TTL != 0, owner != "" && owner == c.Spec.Owner
		if !p.OwnTTL {
			c.TTL = parent.ttl
		}
	}
	if s.overOwnerLimit(&c) {
		return nil, OverOwnerLimit
	}
	return &c, OK
}

// indexTies adds a lease to the tables of children and owners, and unindexTies removes it.
func (s *State) indexTies(l *lease) {
	ties := l.ties()
	if ties.IsChild() {
		s.addChild(l, ties.Parent.Epoch)
	}
	if ties.Owner != "" {
		s.addOwned(l, &ties)
	}
}

func (s *State) unindexTies(l *lease) {
	ties := l.ties()
	if ties.IsChild() {
		s.families.children.Delete(kinOf(l, ties.Parent.Epoch))
	}
	if ties.Owner != "" {
		s.removeOwned(l, &ties)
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

func (*LeaveIdle) rules() uint32  { return PresenceRules }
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
	slot, alive := s.findID(c.Leave.NS, c.Leave.ID)
	if !alive || s.leases.at(slot).epoch != c.Leave.Epoch {
		return s.deadEpochResult(c.Leave.NS, c.Leave.ID, c.Leave.Epoch)
	}
	if l := s.leases.at(slot); l.seq > c.Seq && !(planted && s.core.Faults.CloseIgnoresSeq) || !c.Always && !l.ties().OnClose.Leaves {
		return Result{Code: StaleSequence, Revision: s.core.Revision, CurrentSeq: l.seq}
	}
	return s.endByCommand(slot, ending{cause: CauseLeft}, EventLeft)
}

// OnCloseOf returns Spec.OnClose of a live epoch.
func (s *State) OnCloseOf(epoch uint64) OnClose {
	slot, alive := s.findEpoch(epoch)
	if !alive {
		return OnClose{}
	}
	return s.leases.at(slot).ties().OnClose
}
