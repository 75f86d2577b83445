package presence

import (
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Choice is a status that a person has chosen on a device. It may arrive late, or twice.
type Choice struct {
	Status lease.Status
	AgeMS  uint32 // orders it among the choices of other devices
	Seq    uint64 // orders it among those of its own device, unless it is 0
}

// ChoiceSize bounds the length of an encoded Choice.
const ChoiceSize = 16

// Append appends the encoded choice.
func (c *Choice) Append(dst []byte) []byte {
	dst = append(dst, byte(c.Status))
	return record.AppendUvarints(dst, uint64(c.AgeMS), c.Seq)
}

// ReadChoice reads what Choice.Append has appended.
func ReadChoice(r *record.Reader) *Choice {
	return &Choice{
		Status: lease.Status(r.Byte()),
		AgeMS:  r.Uvarint32(),
		Seq:    r.Uvarint(),
	}
}

// choice is an owner's latest Choice, or zero. It is kept as long as the owner has a lease or a last-seen time.
type choice struct {
	status     uint8
	wall       int64
	by, before chooser // before is the last other device that chose
}

// chooser is a hash of a device's id, and the Seq of its latest choice.
type chooser struct{ device, seq uint64 }

// covers reports whether next repeats or precedes the choice that c has made.
func (c chooser) covers(next chooser) bool {
	return c.device == next.device && next.seq != 0 && next.seq <= c.seq
}

// Chosen returns the status of the owner's latest choice, or 0.
func (o *Owner) Chosen() uint8 { return o.choice.status }

func (o *Owner) digestChoice() uint64 {
	if o.choice == (choice{}) {
		return 0
	}

	sum := digest.MixString(0, o.ns)
	sum = digest.MixString(sum, o.name)
	return digest.MixString(sum, string(o.choice.record()))
}

// Choose stores a choice that was made on a device, unless the owner has made a later one. c may be nil.
func (t *Table) Choose(o *Owner, device string, c *Choice) {
	if c == nil {
		return
	}

	last := o.choice
	next := choice{
		status: uint8(c.Status),
		wall:   t.core.Wall - int64(c.AgeMS),
		by:     chooser{device: digest.MixString(0, device), seq: c.Seq},
		before: last.by,
	}

	stale := next.wall < last.wall && last.wall <= t.core.Wall // else last comes from a clock that was wrong
	if next.by.device == last.by.device {
		stale = false
		next.before = last.before
	}
	if !stale && !last.by.covers(next.by) && !last.before.covers(next.by) {
		t.changeChoice(o, next)
	}
}

func (t *Table) changeChoice(o *Owner, to choice) {
	if o.choice == to {
		return
	}

	t.unflushedChoices.Note(o.ns, o.name, o.choice != choice{})
	t.core.Sum -= o.digestChoice()
	o.choice = to
	t.core.Sum += o.digestChoice()
}
