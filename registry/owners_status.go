package registry

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/owners"
)

// Status says whether a person who has a device is available.
type Status uint8

// The statuses.
const (
	StatusOnline Status = iota
	StatusAway
	StatusBusy
	StatusInvisible Status = owners.Invisible
)

var statusNames = [...]string{"online", "away", "busy", "invisible"}

func (s Status) String() string { return core.NameOf(statusNames[:], s) }

// ParseStatus returns the status with a name.
func ParseStatus(name string) (Status, bool) {
	i := slices.Index(statusNames[:], name)
	return Status(max(i, 0)), i >= 0
}

// Person is the part of a Spec that describes its owner.
type Person struct {
	// Status is set by Apply. Between commands it is the same on all devices of an owner and their
	// children, so the watchers of a room see it, and an event says whether its owner was invisible.
	Status  Status
	Idle    bool         // nobody uses this device
	Profile string       // JSON
	Stamp   ProfileStamp // of Profile

	writes string // encoded metaWrites, which Apply sets from MetaOrderRules on
}

// mergeStatus returns the status of a person from their choice and their devices.
func mergeStatus(chosen Status, allIdle bool) Status {
	if chosen == StatusOnline && allIdle {
		return StatusAway
	}
	return chosen
}

// statusAt returns the status of a live device.
func (s *State) statusAt(device uint64) Status {
	return Status(s.leases.Live(device).Ties().Person.Status)
}

// statusOfNew applies the choice of a Grant with an owner, and returns the first status of its lease.
func (s *State) statusOfNew(c *Grant) Status {
	o := s.owners.Ensure(c.NS, c.Spec.Owner)
	c.Choice.store(s.owners, o, c.ID)
	if len(o.Devices) == 0 {
		return mergeStatus(Status(o.Chosen()), c.Spec.Person.Idle)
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
	active := slices.ContainsFunc(o.Devices, func(device uint64) bool { return !s.leases.Live(device).Ties().Person.Idle })
	status := mergeStatus(Status(o.Chosen()), !active)
	if status == s.statusAt(o.Devices[0]) {
		return
	}
	// The leases keep the order of their revisions, by which clients merge their meta.
	slots := s.leasesOf(o)
	slices.SortFunc(slots, func(a, b uint32) int { return cmp.Compare(s.leases.At(a).Revision, s.leases.At(b).Revision) })
	for _, slot := range slots {
		before := s.leaseCopy(slot)
		after := before
		after.Spec.Person.Status = status
		s.core.NextRevision()
		if status == StatusInvisible && before.Epoch == o.Devices[0] {
			s.noteSighting(&before, CauseLeft)
		}
		s.rewriteLease(slot, &after)
		s.emitEvent(EventUpdated, &before, new(s.leaseCopy(slot)), nil)
	}
	s.owners.NoteStatus(o, uint8(status))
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
		if s.families.hasChildren(device) { // the scan allocates
			slots, left = s.appendOwnChildren(slots, device, left)
		}
	}
	s.entry.ownerSteps += len(o.Devices) + maxOwnerChildren - left
	return slots
}

// appendOwnChildren appends the slots of a device's children that have the same owner. It looks at no
// more than left children, and returns how many it may still look at.
func (s *State) appendOwnChildren(slots []uint32, device uint64, left int) ([]uint32, int) {
	s.families.children.AscendRange(kin{parent: device}, kin{parent: device + 1}, func(k kin) bool {
		if slot, _ := s.leases.FindEpoch(k.epoch); left > 0 && s.leases.At(slot).Ties().Parent.SameOwner {
			slots = append(slots, slot)
		}
		left--
		return left > 0
	})
	return slots, left
}

// Followed says how an event looks to followers, to whom an invisible owner is offline. came: the
// owner of Lease is online now. went: the owner of Before is offline now. changed: the owner of Lease
// stays online with another status.
func (ev *Event) Followed() (came, went, changed bool) {
	is := (ev.OwnerFirst || ev.OwnerStatus) && ev.Lease.Spec.Person.Status != StatusInvisible
	was := (ev.OwnerLast || ev.OwnerStatus) && ev.Before.Spec.Person.Status != StatusInvisible
	if ev.OwnerStatus && is && was {
		return false, false, true
	}
	return is, was, false
}
