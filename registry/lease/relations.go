package lease

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/record"
)

// Relations are the optional fields of a lease, which Spec describes. A lease without any has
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
func (rel *Relations) IsChild() bool { return rel.Parent.Epoch != 0 }

// IsDevice reports whether the lease keeps its owner online.
func (rel *Relations) IsDevice() bool { return rel.Owner != "" && !rel.Parent.SameOwner }

// Any reports whether the lease has any relation.
func (rel *Relations) Any() bool {
	if rel.Owner != "" || rel.Parent.Epoch != 0 || rel.OnClose.Leaves {
		return true
	}
	if rel.Pinged || rel.Check.Critical || rel.Contends {
		return true
	}
	return rel.Person != Person{}
}

// The encoded relations begin with a uvarint of these bits.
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
func (rel *Relations) Size() int {
	if !rel.Any() {
		return 0
	}
	return len(rel.Owner) + len(rel.Parent.ID) + len(rel.Check.Output) +
		len(rel.Person.Profile) + len(rel.Person.Writes) + rel.Person.Stamp.size() + 32
}

// Append appends the encoded relations, or nothing if there are none.
func (rel *Relations) Append(dst []byte) []byte {
	if !rel.Any() {
		return dst
	}

	bits := rel.bits()
	dst = binary.AppendUvarint(dst, bits)
	dst = record.AppendString(dst, rel.Owner)
	if bits&relationParent != 0 {
		dst = record.AppendString(dst, rel.Parent.ID)
		dst = binary.AppendUvarint(dst, rel.Parent.Epoch)
	}
	if bits&relationLeaves != 0 {
		dst = binary.AppendUvarint(dst, uint64(rel.OnClose.GraceMS))
	}
	if bits&relationCritical != 0 {
		dst = record.AppendString(dst, rel.Check.Output)
	}
	if bits&relationPerson != 0 {
		dst = append(dst, byte(rel.Person.Status), record.Bit(rel.Person.Idle, 1))
		dst = record.AppendString(dst, rel.Person.Profile)
	}
	if bits&relationWrites != 0 {
		dst = record.AppendString(dst, rel.Person.Writes)
	}
	return rel.Person.Stamp.Append(dst)
}

// bits returns the bits that begin the encoded relations.
func (rel *Relations) bits() uint64 {
	low := record.Bit(rel.IsChild(), relationParent)
	low |= record.Bit(rel.Parent.OwnTTL, relationOwnTTL)
	low |= record.Bit(rel.Parent.SameOwner, relationSameOwner)
	low |= record.Bit(rel.OnClose.Leaves, relationLeaves)
	low |= record.Bit(rel.Pinged, relationPinged)
	low |= record.Bit(rel.Check.Critical, relationCritical)
	low |= record.Bit(rel.Contends, relationContends)
	low |= record.Bit(rel.Person != Person{}, relationPerson)

	// The other bits do not fit into a byte.
	bits := uint64(low)
	if rel.Person.Writes != "" {
		bits |= relationWrites
	}
	if rel.Person.Stamp != (ProfileStamp{}) {
		bits |= relationStamp
	}
	return bits
}

// readRelations reads and checks encoded relations, which must not be empty.
func readRelations(r *record.Reader) (rel Relations) {
	bits := r.Uvarint()
	rel.Pinged = bits&relationPinged != 0
	rel.Contends = bits&relationContends != 0

	rel.Owner = r.Text()
	if bits&relationParent != 0 {
		rel.Parent.ID = r.Text()
		rel.Parent.Epoch = r.Uvarint()
		rel.Parent.OwnTTL = bits&relationOwnTTL != 0
		rel.Parent.SameOwner = bits&relationSameOwner != 0
	}
	if bits&relationLeaves != 0 {
		rel.OnClose = OnClose{Leaves: true, GraceMS: r.Uvarint32()}
	}
	if bits&relationCritical != 0 {
		rel.Check = CheckResult{Critical: true, Output: r.Text()}
	}
	if bits&relationPerson != 0 {
		rel.Person.Status = Status(r.Byte())
		rel.Person.Idle = r.Flags(1) != 0
		rel.Person.Profile = r.Text()
	}
	if bits&relationWrites != 0 {
		rel.Person.Writes = r.Text()
	}
	if bits&relationStamp != 0 {
		rel.Person.Stamp = ReadProfileStamp(r)
	}

	if bits > relationAll || !rel.Any() || rel.IsChild() != (bits&relationParent != 0) {
		r.Fail()
	}
	return rel
}

// CutRelations reads encoded relations that are known to be valid. It does not allocate.
func CutRelations(c *record.Cutter) (rel Relations) {
	bits := c.Uvarint()
	rel.Pinged = bits&relationPinged != 0
	rel.Contends = bits&relationContends != 0

	rel.Owner = c.Text()
	if bits&relationParent != 0 {
		rel.Parent.ID = c.Text()
		rel.Parent.Epoch = c.Uvarint()
		rel.Parent.OwnTTL = bits&relationOwnTTL != 0
		rel.Parent.SameOwner = bits&relationSameOwner != 0
	}
	if bits&relationLeaves != 0 {
		rel.OnClose = OnClose{Leaves: true, GraceMS: uint32(c.Uvarint())}
	}
	if bits&relationCritical != 0 {
		rel.Check = CheckResult{Critical: true, Output: c.Text()}
	}
	if bits&relationPerson != 0 {
		rel.Person.Status = Status((*c)[0])
		rel.Person.Idle = (*c)[1] != 0
		*c = (*c)[2:]
		rel.Person.Profile = c.Text()
	}
	if bits&relationWrites != 0 {
		rel.Person.Writes = c.Text()
	}
	if bits&relationStamp != 0 {
		rel.Person.Stamp = ProfileStamp{
			Issued:  c.Uvarint(),
			Arrived: c.Uvarint(),
			Rooms:   c.Uvarint(),
		}
	}
	return rel
}
