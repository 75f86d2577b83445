package presence

import "github.com/rollcall/rollcall/registry/lease"

// Change says what a change of a lease means for its owner.
type Change struct {
	First    bool  // the new lease is a device, and its owner had none
	Last     bool  // the device has ended, and its owner has no other
	Status   bool  // the owner has another status; of the changes of its leases, one has this
	LastSeen int64 // with Last or Status: Presence.LastSeen of that owner
}

// ChangeOf describes a change that has just been made. before and after are the lease of one id, or
// nil if there is none. ended says that before has ended, so that after is a new lease.
func (r *Reader) ChangeOf(before, after *lease.Lease, ended bool) (c Change) {
	var left string // the owner of the device that ended
	if ended && before.Spec.IsDevice() {
		left = before.Spec.Owner
		if o := r.Find(before.NS, left); len(o.Devices) == 0 {
			c.Last = true
			c.LastSeen = o.LastSeen()
		}
	}
	if after == nil || !after.Spec.IsDevice() {
		return c
	}

	o := r.Find(after.NS, after.Spec.Owner)
	if before == nil || ended {
		c.First = after.Spec.Owner != left && len(o.Devices) == 1
	}
	if before != nil && changesStatus(&before.Spec, &after.Spec) && o.Devices[0] == after.Epoch {
		c.Status = true
		c.LastSeen = o.LastSeen()
	}
	return c
}

// changesStatus reports whether a device has kept its owner, and has another status.
func changesStatus(was, is *lease.Spec) bool {
	return was.IsDevice() && was.Owner == is.Owner && was.Person.Status != is.Person.Status
}
