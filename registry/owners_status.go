package registry

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/owners"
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
func (s *State) statusAt(device uint64) lease.Status {
	return s.leases.Live(device).Relations().Person.Status
}

// statusOfNew applies the choice of a Grant with an owner, and returns the first status of its lease.
func (s *State) statusOfNew(c *Grant) lease.Status {
	o := s.owners.Ensure(c.NS, c.Spec.Owner)
	c.Choice.store(s.owners, o, c.ID)
	if len(o.Devices) == 0 {
		return mergeStatus(lease.Status(o.Chosen()), c.Spec.Person.Idle)
	}
	s.owners.Unsettle(o)
	return s.statusAt(o.Devices[0])
}

// settleStatuses runs after the commands of an entry, for the owners whose devices came or went.
func (s *State) settleStatuses() {
	for _, o := range s.owners.TakeUnsettled() {
		s.settleStatus(o)
	}
	s.entry.ownerSteps = 0
}

// settleStatus writes an owner's status to its leases if it has changed, with an event for each.
func (s *State) settleStatus(o *owners.Owner) {
	if len(o.Devices) == 0 {
		return
	}
	active := slices.ContainsFunc(o.Devices, func(device uint64) bool { return !s.leases.Live(device).Relations().Person.Idle })
	status := mergeStatus(lease.Status(o.Chosen()), !active)
	if status == s.statusAt(o.Devices[0]) {
		return
	}
	// The leases keep the order of their revisions, by which clients merge their meta.
	slots := s.leasesOf(o)
	slices.SortFunc(slots, func(a, b uint32) int { return cmp.Compare(s.leases.At(a).Revision, s.leases.At(b).Revision) })
	for _, slot := range slots {
		before := s.leases.Copy(slot)
		after := before
		after.Spec.Person.Status = status
		s.core.NextRevision()
		if status == lease.StatusInvisible && before.Epoch == o.Devices[0] {
			s.noteSighting(&before, lease.CauseLeft)
		}
		s.rewriteLease(slot, &after)
		s.emitEvent(history.EventUpdated, &before, new(s.leases.Copy(slot)), nil)
	}
	s.owners.NoteStatus(o, status)
}

// These limits are part of the rules.
const (
	maxOwnerChildren = 2000 // bounds the work of leasesOf
	// ownerSteps is the work after which an entry refuses a PersonPatch or a PutBan as Busy, so that they
	// cannot hold up the heartbeats behind them.
	ownerSteps = 4000
)

// leasesOf returns the slots of an owner's devices, and of their children that have the same owner.
func (s *State) leasesOf(o *owners.Owner) (slots []uint32) {
	left := maxOwnerChildren
	for _, device := range o.Devices {
		slot, _ := s.leases.FindEpoch(device)
		slots = append(slots, slot)
		if s.leases.HasChildren(device) { // the scan allocates
			slots, left = s.appendOwnChildren(slots, device, left)
		}
	}
	s.entry.ownerSteps += len(o.Devices) + maxOwnerChildren - left
	return slots
}

// appendOwnChildren appends the slots of a device's children that have the same owner. It looks at no
// more than left children, and returns how many it may still look at.
func (s *State) appendOwnChildren(slots []uint32, device uint64, left int) ([]uint32, int) {
	s.leases.VisitChildren(device, func(slot uint32) bool {
		if left > 0 && s.leases.At(slot).Relations().Parent.SameOwner {
			slots = append(slots, slot)
		}
		left--
		return left > 0
	})
	return slots, left
}
