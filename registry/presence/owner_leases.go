package presence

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

// IsBusy reports whether the current entry has visited so many leases of owners that it must refuse further such work.
func (t *Table) IsBusy() bool { return t.entry.steps > ownerSteps }
