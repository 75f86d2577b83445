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
	o := t.Ensure(ns, spec.Owner)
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

// IsBusy reports whether the current entry has visited so many leases of owners that it must refuse further such work.
func (t *Table) IsBusy() bool { return t.entry.steps > ownerSteps }

// SettleStatus writes an owner's status to its leases if it has changed, with an event for each.
func (t *Table) SettleStatus(o *Owner) {
	if len(o.Devices) == 0 {
		return
	}
	active := slices.ContainsFunc(o.Devices, func(device uint64) bool { return !t.leases.Live(device).Relations().Person.Idle })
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
	t.NoteStatus(o, status)
}

// These limits are part of the rules.
const (
	maxOwnerChildren = 2000 // bounds the work of LeasesOf
	// ownerSteps is the work after which an entry refuses a PersonPatch or a PutBan as Busy, so that they
	// cannot hold up the heartbeats behind them.
	ownerSteps = 4000
)

// LeasesOf returns the slots of an owner's devices, and of their children that have the same owner.
func (t *Table) LeasesOf(o *Owner) (slots []uint32) {
	left := maxOwnerChildren
	for _, device := range o.Devices {
		slot, _ := t.leases.FindEpoch(device)
		slots = append(slots, slot)
		if t.leases.HasChildren(device) { // the scan allocates
			slots, left = t.appendOwnChildren(slots, device, left)
		}
	}
	t.entry.steps += len(o.Devices) + maxOwnerChildren - left
	return slots
}

// appendOwnChildren appends the slots of a device's children that have the same owner. It looks at no
// more than left children, and returns how many it may still look at.
func (t *Table) appendOwnChildren(slots []uint32, device uint64, left int) ([]uint32, int) {
	t.leases.VisitChildren(device, func(slot uint32) bool {
		if left > 0 && t.leases.At(slot).Relations().Parent.SameOwner {
			slots = append(slots, slot)
		}
		left--
		return left > 0
	})
	return slots, left
}
