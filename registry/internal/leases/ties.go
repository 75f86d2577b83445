package leases

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/record"
)

// Ties are the optional fields of a lease, which registry.Spec describes. A lease without any has
// the encoding of the first release.
type Ties struct {
	Owner    string
	Parent   Parent
	OnClose  OnClose
	Pinged   bool
	Contends bool
	Check    Check
	Person   Person
}

// Parent is a registry.Parent.
type Parent struct {
	ID        string
	Epoch     uint64
	OwnTTL    bool
	SameOwner bool
}

// OnClose is a registry.OnClose.
type OnClose struct {
	Leaves  bool
	GraceMS uint32
}

// Check is a registry.CheckResult.
type Check struct {
	Critical bool
	Output   string
}

// Person is a registry.Person.
type Person struct {
	Status  uint8
	Idle    bool
	Profile string
	Stamp   Stamp
	Writes  string
}

// Stamp is a registry.ProfileStamp.
type Stamp struct{ Issued, Arrived, Rooms uint64 }

// Append appends the encoded stamp, or nothing if it is zero.
func (s Stamp) Append(dst []byte) []byte {
	if s == (Stamp{}) {
		return dst
	}
	return record.AppendUvarints(dst, s.Issued, s.Arrived, s.Rooms)
}

// ReadStamp reads a stamp that is not zero.
func ReadStamp(r *record.Reader) Stamp {
	s := Stamp{Issued: r.Uvarint(), Arrived: r.Uvarint(), Rooms: r.Uvarint()}
	if s == (Stamp{}) {
		r.Fail()
	}
	return s
}

func (s Stamp) size() int {
	if s == (Stamp{}) {
		return 0
	}
	return 3 * binary.MaxVarintLen64
}

// IsChild reports whether the lease has a parent.
func (t *Ties) IsChild() bool { return t.Parent.Epoch != 0 }

// IsDevice reports whether the lease keeps its owner online.
func (t *Ties) IsDevice() bool { return t.Owner != "" && !t.Parent.SameOwner }

// Any reports whether the lease has a tie.
func (t *Ties) Any() bool {
	return t.Owner != "" || t.IsChild() || t.OnClose.Leaves || t.Pinged || t.Check.Critical || t.Contends || t.Person != Person{}
}

func (t *Ties) marks() mark {
	return mark(record.Bit(t.Any(), byte(tied)) | record.Bit(t.IsChild(), byte(child)) |
		record.Bit(t.IsChild() && !t.Parent.OwnTTL, byte(follows)) | record.Bit(t.Pinged, byte(pinged)))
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
	tieWrites
	tieStamp

	tieAll = 1<<iota - 1
)

// Size returns about how many bytes Append appends.
func (t *Ties) Size() int {
	if !t.Any() {
		return 0
	}
	return len(t.Owner) + len(t.Parent.ID) + len(t.Check.Output) + len(t.Person.Profile) + len(t.Person.Writes) + t.Person.Stamp.size() + 32
}

// Append appends the encoded ties, or nothing if there are none.
func (t *Ties) Append(dst []byte) []byte {
	if !t.Any() {
		return dst
	}
	var high uint64 // the bits that do not fit into a byte
	if t.Person.Writes != "" {
		high |= tieWrites
	}
	if t.Person.Stamp != (Stamp{}) {
		high |= tieStamp
	}
	dst = binary.AppendUvarint(dst, high|uint64(record.Bit(t.IsChild(), tieParent)|record.Bit(t.Parent.OwnTTL, tieOwnTTL)|
		record.Bit(t.Parent.SameOwner, tieSameOwner)|record.Bit(t.OnClose.Leaves, tieLeaves)|
		record.Bit(t.Pinged, tiePinged)|record.Bit(t.Check.Critical, tieCritical)|record.Bit(t.Contends, tieContends)|
		record.Bit(t.Person != Person{}, tiePerson)))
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
		dst = record.AppendString(append(dst, p.Status, record.Bit(p.Idle, 1)), p.Profile)
	}
	if high&tieWrites != 0 {
		dst = record.AppendString(dst, t.Person.Writes)
	}
	return t.Person.Stamp.Append(dst)
}

// ReadTies reads and checks encoded ties, which must not be empty.
func ReadTies(r *record.Reader) (t Ties) {
	bits := r.Uvarint()
	t.Owner = r.Text()
	if bits&tieParent != 0 {
		t.Parent = Parent{ID: r.Text(), Epoch: r.Uvarint(), OwnTTL: bits&tieOwnTTL != 0, SameOwner: bits&tieSameOwner != 0}
	}
	if bits&tieLeaves != 0 {
		t.OnClose = OnClose{Leaves: true, GraceMS: r.Uvarint32()}
	}
	t.Pinged, t.Contends = bits&tiePinged != 0, bits&tieContends != 0
	if bits&tieCritical != 0 {
		t.Check = Check{Critical: true, Output: r.Text()}
	}
	if bits&tiePerson != 0 {
		t.Person = Person{Status: r.Byte(), Idle: r.Flags(1) != 0, Profile: r.Text()}
	}
	if bits&tieWrites != 0 {
		t.Person.Writes = r.Text()
	}
	if bits&tieStamp != 0 {
		t.Person.Stamp = ReadStamp(r)
	}
	if bits > tieAll || !t.Any() || t.IsChild() != (bits&tieParent != 0) {
		r.Fail()
	}
	return t
}

// CutTies is ReadTies without checks and without allocations.
func CutTies(c *record.Cutter) (t Ties) {
	bits := c.Uvarint()
	t.Owner = c.Text()
	if bits&tieParent != 0 {
		t.Parent = Parent{ID: c.Text(), Epoch: c.Uvarint(), OwnTTL: bits&tieOwnTTL != 0, SameOwner: bits&tieSameOwner != 0}
	}
	if bits&tieLeaves != 0 {
		t.OnClose = OnClose{Leaves: true, GraceMS: uint32(c.Uvarint())}
	}
	t.Pinged, t.Contends = bits&tiePinged != 0, bits&tieContends != 0
	if bits&tieCritical != 0 {
		t.Check = Check{Critical: true, Output: c.Text()}
	}
	if bits&tiePerson != 0 {
		t.Person.Status, t.Person.Idle = (*c)[0], (*c)[1] != 0
		*c = (*c)[2:]
		t.Person.Profile = c.Text()
	}
	if bits&tieWrites != 0 {
		t.Person.Writes = c.Text()
	}
	if bits&tieStamp != 0 {
		t.Person.Stamp = Stamp{Issued: c.Uvarint(), Arrived: c.Uvarint(), Rooms: c.Uvarint()}
	}
	return t
}
