package presence

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/registry/lease"
)

// mergeStatus returns the status of a person from their choice and their devices.
func mergeStatus(chosen lease.Status, allIdle bool) lease.Status {
	if chosen == lease.StatusOnline && allIdle {
		return lease.StatusAway
	}
	return chosen
}

// statusAt returns the status of a live device.
func (r *Reader) statusAt(device uint64) lease.Status {
	return r.leases.Live(device).Relations().Person.Status
}

// StatusOfNew stores the choice of a grant with an owner, which may be nil. It returns the first status of the new lease.
func (t *Table) StatusOfNew(ns, id string, spec *lease.Spec, chosen *Choice) lease.Status {
	o := t.ensure(ns, spec.Owner)
	t.Choose(o, id, chosen)
	if len(o.Devices) == 0 {
		return mergeStatus(lease.Status(o.Chosen()), spec.Person.Idle)
	}

	t.unsettle(o)
	return t.statusAt(o.Devices[0])
}

// settleStatuses runs after the commands of an entry, for the owners whose devices came or went.
func (t *Table) settleStatuses() {
	unsettled := t.entry.unsettled
	t.entry.unsettled = nil

	for _, o := range unsettled {
		t.SettleStatus(o)
	}
	t.entry.steps = 0
}

// SettleStatus writes an owner's status to its leases if it has changed, with an event for each.
func (t *Table) SettleStatus(o *Owner) {
	if len(o.Devices) == 0 {
		return
	}

	isActive := func(device uint64) bool { return !t.leases.Live(device).Relations().Person.Idle }
	active := slices.ContainsFunc(o.Devices, isActive)
	status := mergeStatus(lease.Status(o.Chosen()), !active)
	if status == t.statusAt(o.Devices[0]) {
		return
	}

	// The leases keep the order of their revisions, by which clients merge their meta.
	slots := t.LeasesOf(o)
	slices.SortFunc(slots, func(a, b uint32) int { return cmp.Compare(t.leases.At(a).Revision, t.leases.At(b).Revision) })
	for _, slot := range slots {
		before := t.leases.Copy(slot)
		after := before
		after.Spec.Person.Status = status

		t.core.NextRevision()
		if status == lease.StatusInvisible && before.Epoch == o.Devices[0] {
			t.NoteLastSeen(&before, lease.CauseLeft)
		}
		t.writer.Update(&before, after)
	}
	t.noteStatus(o, status)
}
