package lease

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/record"
)

// Relations are the optional fields of a lease, which lease.Spec describes. A lease without any has
// the encoding of the first release.
type Relations struct {
	Owner    string
	Parent   Parent
	OnClose  OnClose
	Pinged   bool
	Contends bool
	Check    CheckResult
	Person   Person
}

// IsChild reports whether the lease has a parent.
func (t *Relations) IsChild() bool { return t.Parent.Epoch != 0 }

// IsDevice reports whether the lease keeps its owner online.
func (t *Relations) IsDevice() bool { return t.Owner != "" && !t.Parent.SameOwner }

// Any reports whether the lease has a tie.
func (t *Relations) Any() bool {
	return t.Owner != "" || t.IsChild() || t.OnClose.Leaves || t.Pinged || t.Check.Critical || t.Contends || t.Person != Person{}
}

// marks returns the marks that repeat the relations.
func (s *Spec) marks() mark {
	bits := record.Bit(s.HasRelations(), byte(related))
	bits |= record.Bit(s.IsChild(), byte(child))
	bits |= record.Bit(s.IsChild() && !s.Parent.OwnTTL, byte(follows))
	bits |= record.Bit(s.Pinged, byte(pinged))
	return mark(bits)
}

// Bits that begin the encoded ties. They are a uvarint.
const (
	relationParent = 1 << iota
	relationOwnTTL
	relationSameOwner
	relationLeaves
	relationPinged
	relationCritical
	relationContends
	relationPerson
	relationWrites
	relationStamp

	relationAll = 1<<iota - 1
)

// Size returns about how many bytes Append appends.
func (t *Relations) Size() int {
	if !t.Any() {
		return 0
	}
	return len(t.Owner) + len(t.Parent.ID) + len(t.Check.Output) + len(t.Person.Profile) + len(t.Person.Writes) + t.Person.Stamp.size() + 32
}

// Append appends the encoded ties, or nothing if there are none.
func (t *Relations) Append(dst []byte) []byte {
	if !t.Any() {
		return dst
	}
	var high uint64 // the bits that do not fit into a byte
	if t.Person.Writes != "" {
		high |= relationWrites
	}
	if t.Person.Stamp != (ProfileStamp{}) {
		high |= relationStamp
	}
	dst = binary.AppendUvarint(dst, high|uint64(record.Bit(t.IsChild(), relationParent)|record.Bit(t.Parent.OwnTTL, relationOwnTTL)|
		record.Bit(t.Parent.SameOwner, relationSameOwner)|record.Bit(t.OnClose.Leaves, relationLeaves)|
		record.Bit(t.Pinged, relationPinged)|record.Bit(t.Check.Critical, relationCritical)|record.Bit(t.Contends, relationContends)|
		record.Bit(t.Person != Person{}, relationPerson)))
	dst = record.AppendString(dst, t.Owner)
	if t.IsChild() {
		dst = binary.AppendUvarint(record.AppendString(dst, t.Parent.ID), t.Parent.Epoch)
	}
	if t.OnClose.Leaves {
		dst = binary.AppendUvarint(dst, uint64(t.OnClose.GraceMS))
	}
	if t.Check.Critical {
		dst = record.AppendString(dst, t.Check.Output)
	}
	if p := &t.Person; *p != (Person{}) {
		dst = record.AppendString(append(dst, byte(p.Status), record.Bit(p.Idle, 1)), p.Profile)
	}
	if high&relationWrites != 0 {
		dst = record.AppendString(dst, t.Person.Writes)
	}
	return t.Person.Stamp.Append(dst)
}

// readRelations reads and checks encoded ties, which must not be empty.
func readRelations(r *record.Reader) (t Relations) {
	bits := r.Uvarint()
	t.Owner = r.Text()
	if bits&relationParent != 0 {
		t.Parent = Parent{ID: r.Text(), Epoch: r.Uvarint(), OwnTTL: bits&relationOwnTTL != 0, SameOwner: bits&relationSameOwner != 0}
	}
	if bits&relationLeaves != 0 {
		t.OnClose = OnClose{Leaves: true, GraceMS: r.Uvarint32()}
	}
	t.Pinged, t.Contends = bits&relationPinged != 0, bits&relationContends != 0
	if bits&relationCritical != 0 {
		t.Check = CheckResult{Critical: true, Output: r.Text()}
	}
	if bits&relationPerson != 0 {
		t.Person = Person{Status: Status(r.Byte()), Idle: r.Flags(1) != 0, Profile: r.Text()}
	}
	if bits&relationWrites != 0 {
		t.Person.Writes = r.Text()
	}
	if bits&relationStamp != 0 {
		t.Person.Stamp = ReadProfileStamp(r)
	}
	if bits > relationAll || !t.Any() || t.IsChild() != (bits&relationParent != 0) {
		r.Fail()
	}
	return t
}

// CutRelations is readRelations without checks and without allocations.
func CutRelations(c *record.Cutter) (t Relations) {
	bits := c.Uvarint()
	t.Owner = c.Text()
	if bits&relationParent != 0 {
		t.Parent = Parent{ID: c.Text(), Epoch: c.Uvarint(), OwnTTL: bits&relationOwnTTL != 0, SameOwner: bits&relationSameOwner != 0}
	}
	if bits&relationLeaves != 0 {
		t.OnClose = OnClose{Leaves: true, GraceMS: uint32(c.Uvarint())}
	}
	t.Pinged, t.Contends = bits&relationPinged != 0, bits&relationContends != 0
	if bits&relationCritical != 0 {
		t.Check = CheckResult{Critical: true, Output: c.Text()}
	}
	if bits&relationPerson != 0 {
		t.Person.Status, t.Person.Idle = Status((*c)[0]), (*c)[1] != 0
		*c = (*c)[2:]
		t.Person.Profile = c.Text()
	}
	if bits&relationWrites != 0 {
		t.Person.Writes = c.Text()
	}
	if bits&relationStamp != 0 {
		t.Person.Stamp = ProfileStamp{Issued: c.Uvarint(), Arrived: c.Uvarint(), Rooms: c.Uvarint()}
	}
	return t
}
