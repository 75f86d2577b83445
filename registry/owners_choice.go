package registry

import (
	"github.com/rollcall/rollcall/registry/internal/owners"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Choice is a status that a person has chosen on a device. It may arrive late, or twice.
type Choice struct {
	Status lease.Status
	AgeMS  uint32 // orders it among the choices of other devices
	Seq    uint64 // orders it among those of its own device, unless it is 0
}

// choiceSize bounds the length of an encoded Choice.
const choiceSize = 16

func (c *Choice) append(dst []byte) []byte {
	return record.AppendUvarints(append(dst, byte(c.Status)), uint64(c.AgeMS), c.Seq)
}

func (r *reader) choice() *Choice {
	return &Choice{lease.Status(r.Byte()), r.Uvarint32(), r.Uvarint()}
}

// store passes a choice of a device, which may be nil, to its owner.
func (c *Choice) store(t *owners.Table, o *owners.Owner, device string) {
	if c != nil {
		t.Choose(o, owners.Choice{Device: device, Status: uint8(c.Status), AgeMS: c.AgeMS, Seq: c.Seq})
	}
}

// PersonPatch is the part of a Patch that concerns the owner of the lease. A lease without one ignores it.
type PersonPatch struct {
	Choice  *Choice
	Idle    *bool
	Profile *string
	Stamp   lease.ProfileStamp // of Profile
	Written *Written           // it needs MetaOrderRules
}

// Bits that begin an encoded PersonPatch.
const (
	patchChoice = 1 << iota
	patchIdle
	patchIsIdle
	patchProfile
	patchWritten
	patchStamp
	patchWholePerson = 1<<iota - 1
)

func (p *PersonPatch) append(dst []byte) []byte {
	dst = append(dst, record.Bit(p.Choice != nil, patchChoice)|record.Bit(p.Idle != nil, patchIdle)|
		record.Bit(p.Idle != nil && *p.Idle, patchIsIdle)|record.Bit(p.Profile != nil, patchProfile)|record.Bit(p.Written != nil, patchWritten)|
		record.Bit(p.Stamp != lease.ProfileStamp{}, patchStamp))
	if p.Choice != nil {
		dst = p.Choice.append(dst)
	}
	if p.Profile != nil {
		dst = record.AppendString(dst, *p.Profile)
	}
	return p.Stamp.Append(p.Written.append(dst))
}

func (r *reader) personPatch() *PersonPatch {
	p, bits := new(PersonPatch), r.Flags(patchWholePerson)
	if bits&patchChoice != 0 {
		p.Choice = r.choice()
	}
	if bits&patchIdle != 0 {
		p.Idle = new(bits&patchIsIdle != 0)
	}
	if bits&patchProfile != 0 {
		p.Profile = new(r.Text())
	}
	if bits&patchWritten != 0 {
		p.Written = r.written()
	}
	if bits&patchStamp != 0 {
		p.Stamp = lease.ReadProfileStamp(&r.Reader)
	}
	return p
}

func (p *PersonPatch) applyTo(person *lease.Person) {
	if p.Idle != nil {
		person.Idle = *p.Idle
	}
	if p.Profile != nil {
		person.Profile, person.Stamp = *p.Profile, p.Stamp
	}
}
