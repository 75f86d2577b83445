package lease

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Person is the part of a Spec that describes its owner.
type Person struct {
	// Status is set by Apply. Between commands it is the same on all devices of an owner and their
	// children, so the watchers of a room see it, and an event says whether its owner was invisible.
	Status  Status
	Idle    bool         // nobody uses this device
	Profile string       // JSON
	Stamp   ProfileStamp // of Profile

	// Writes encodes when each key of the meta was written. Apply sets it from MetaOrderRules on.
	Writes string
}

// Status says whether a person who has a device is available.
type Status uint8

// The statuses.
const (
	StatusOnline Status = iota
	StatusAway
	StatusBusy
	StatusInvisible
)

var statusNames = [...]string{"online", "away", "busy", "invisible"}

func (s Status) String() string { return core.NameOf(statusNames[:], s) }

// ParseStatus returns the status with a name.
func ParseStatus(name string) (Status, bool) {
	i := slices.Index(statusNames[:], name)
	return Status(max(i, 0)), i >= 0
}

// ProfileStamp describes the ticket that a profile comes from. It needs ProfileRules.
type ProfileStamp struct {
	Issued  uint64 // Unix seconds
	Arrived uint64 // at a node, in Unix milliseconds; it orders the tickets of one second
	Rooms   uint64 // a hash of the rooms that the ticket may join
}

// After reports whether the ticket is newer than another.
func (s ProfileStamp) After(o ProfileStamp) bool {
	return cmp.Or(cmp.Compare(s.Issued, o.Issued), cmp.Compare(s.Arrived, o.Arrived)) > 0
}

// Append appends the encoded stamp, or nothing if it is zero.
func (s ProfileStamp) Append(dst []byte) []byte {
	if s == (ProfileStamp{}) {
		return dst
	}
	return record.AppendUvarints(dst, s.Issued, s.Arrived, s.Rooms)
}

// ReadProfileStamp reads a stamp that is not zero.
func ReadProfileStamp(r *record.Reader) ProfileStamp {
	s := ProfileStamp{
		Issued:  r.Uvarint(),
		Arrived: r.Uvarint(),
		Rooms:   r.Uvarint(),
	}
	if s == (ProfileStamp{}) {
		r.Fail()
	}
	return s
}

func (s ProfileStamp) size() int {
	if s == (ProfileStamp{}) {
		return 0
	}
	return 3 * binary.MaxVarintLen64
}
