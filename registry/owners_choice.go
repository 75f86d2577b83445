package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// Choice is a status that a person has chosen on a device. It may arrive late, or twice.
type Choice struct {
	Status Status
	AgeMS  uint32 // orders it among the choices of other devices
	Seq    uint64 // orders it among those of its own device, unless it is 0
}

// choiceSize bounds the length of an encoded Choice.
const choiceSize = 16

func (c *Choice) append(dst []byte) []byte {
	return record.AppendUvarints(append(dst, byte(c.Status)), uint64(c.AgeMS), c.Seq)
}

func (r *reader) choice() *Choice {
	return &Choice{Status(r.Byte()), r.Uvarint32(), r.Uvarint()}
}

// choicePrefix begins the key of a choice's record, which is of KindMeta.
const choicePrefix = "choice"

// choice is an owner's latest Choice, or zero. It is kept as long as the owner has a lease or a sighting.
type choice struct {
	status     Status
	wall       int64
	by, before chooser // before is the last other device that chose
}

// chooser is a hash of a device's id, and the Seq of its latest choice.
type chooser struct{ device, seq uint64 }

func (c chooser) covers(next chooser) bool {
	return c.device == next.device && next.seq != 0 && next.seq <= c.seq
}

func (c choice) record() []byte {
	return record.AppendUvarints(binary.AppendVarint([]byte{record.Version, byte(c.status)}, c.wall), c.by.device, c.by.seq, c.before.device, c.before.seq)
}

func (o *owner) digestChoice() uint64 {
	if o.choice == (choice{}) {
		return 0
	}
	return digest.MixString(digest.MixString(digest.MixString(0, o.NS), o.ID), string(o.choice.record()))
}

// choose stores a choice, which may be nil, unless the owner has made a later one.
func (s *State) choose(o *owner, device string, c *Choice) {
	if c == nil {
		return
	}
	last, next := o.choice, choice{c.Status, s.core.Wall - int64(c.AgeMS), chooser{digest.MixString(0, device), c.Seq}, o.choice.by}
	stale := next.wall < last.wall && last.wall <= s.core.Wall // else last comes from a clock that was wrong
	if next.by.device == last.by.device {
		stale, next.before = false, last.before
	}
	if !stale && !last.by.covers(next.by) && !last.before.covers(next.by) {
		s.changeChoice(o, next)
	}
}

func (s *State) changeChoice(o *owner, to choice) {
	if o.choice == to {
		return
	}
	s.image.choices.Note(o.NS, o.ID, o.choice != choice{})
	s.core.Sum -= o.digestChoice()
	o.choice = to
	s.core.Sum += o.digestChoice()
}

func (f *flushing) putChoices() {
	f.state.image.choices.Flush(f.Writer, choicePrefix, func(ns, name string) []byte {
		if c := f.state.owners.find(ns, name).choice; c != (choice{}) {
			return c.record()
		}
		return nil
	})
}

func (s *State) loadChoice(ns, name string, r *reader) error {
	o := s.owners.ensure(ns, name)
	if o.choice != (choice{}) {
		return ErrInconsistent
	}
	o.choice = choice{Status(r.Byte()), r.Varint(), chooser{r.Uvarint(), r.Uvarint()}, chooser{r.Uvarint(), r.Uvarint()}}
	s.core.Sum += o.digestChoice()
	return r.err()
}

// PersonPatch is the part of a Patch that concerns the owner of the lease. A lease without one ignores it.
type PersonPatch struct {
	Choice  *Choice
	Idle    *bool
	Profile *string
}

// Bits that begin an encoded PersonPatch.
const (
	patchChoice = 1 << iota
	patchIdle
	patchIsIdle
	patchProfile
	patchWholePerson = 1<<iota - 1
)

func (p *PersonPatch) append(dst []byte) []byte {
	dst = append(dst, record.Bit(p.Choice != nil, patchChoice)|record.Bit(p.Idle != nil, patchIdle)|
		record.Bit(p.Idle != nil && *p.Idle, patchIsIdle)|record.Bit(p.Profile != nil, patchProfile))
	if p.Choice != nil {
		dst = p.Choice.append(dst)
	}
	if p.Profile != nil {
		dst = record.AppendString(dst, *p.Profile)
	}
	return dst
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
	return p
}

func (p *PersonPatch) applyTo(person *Person) {
	if p.Idle != nil {
		person.Idle = *p.Idle
	}
	if p.Profile != nil {
		person.Profile = *p.Profile
	}
}
