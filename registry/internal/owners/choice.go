package owners

import "github.com/rollcall/rollcall/registry/internal/digest"

// Choice is a registry.Choice and the id of the device on which it was made.
type Choice struct {
	Device string
	Status uint8
	AgeMS  uint32
	Seq    uint64
}

// choice is an owner's latest Choice, or zero. It is kept as long as the owner has a lease or a sighting.
type choice struct {
	status     uint8
	wall       int64
	by, before chooser // before is the last other device that chose
}

// chooser is a hash of a device's id, and the Seq of its latest choice.
type chooser struct{ device, seq uint64 }

func (c chooser) covers(next chooser) bool {
	return c.device == next.device && next.seq != 0 && next.seq <= c.seq
}

// Chosen returns the status of the owner's latest choice, or 0.
func (o *Owner) Chosen() uint8 { return o.choice.status }

func (o *Owner) digestChoice() uint64 {
	if o.choice == (choice{}) {
		return 0
	}
	return digest.MixString(digest.MixString(digest.MixString(0, o.ns), o.name), string(o.choice.record()))
}

// Choose stores a choice, unless the owner has made a later one.
func (t *Table) Choose(o *Owner, c Choice) {
	last, next := o.choice, choice{c.Status, t.core.Wall - int64(c.AgeMS), chooser{digest.MixString(0, c.Device), c.Seq}, o.choice.by}
	stale := next.wall < last.wall && last.wall <= t.core.Wall // else last comes from a clock that was wrong
	if next.by.device == last.by.device {
		stale, next.before = false, last.before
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
