package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/core"
)

// OccupiedSlots are the held and blocked slots of all locks. Their holders may still be working
// when a backup replaces the state; see Restoration.
type OccupiedSlots struct {
	slots []blockedSlot // until counts from the restore, because the backup has another cluster time
}

// OccupiedSlots returns a copy of the held and blocked slots, for a Restoration.
func (s *State) OccupiedSlots() *OccupiedSlots {
	var slots []blockedSlot
	s.locks.byName.Ascend(func(l *lock) bool {
		for _, c := range l.holders {
			slot, _ := s.leases.FindEpoch(c.epoch)
			lease := s.leases.At(slot)
			slots = append(slots, blockedSlot{Identity: Identity{l.NS, lease.ID()}, epoch: c.epoch, limit: c.limit, until: blockingTime(lease.TTL)})
		}
		for _, b := range l.blocked {
			slots = append(slots, blockedSlot{Identity: b.Identity, epoch: b.epoch, limit: b.limit, until: b.until - min(b.until, s.core.ClusterMS)})
		}
		return true
	})
	return &OccupiedSlots{slots}
}

// inheritSlots blocks the slots of the replaced state, after dissolveLocks. A lock may then have
// more blocked slots than its limit.
func (s *State) inheritSlots(replaced *OccupiedSlots) {
	if replaced == nil || s.core.Rules < inheritedSlotRules {
		return
	}
	restored := make(map[uint64]*blockedSlot, s.locks.blocked.Len())
	s.locks.blocked.Ascend(func(b *blockedSlot) bool {
		restored[b.epoch] = b
		return true
	})
	for _, b := range replaced.slots {
		b.until = core.AddMS(s.core.ClusterMS, b.until)
		switch twin := restored[b.epoch]; {
		case twin == nil:
		case twin.Identity == b.Identity:
			s.removeBlockedSlot(twin)
			b.until, b.stored = max(b.until, twin.until), twin.stored
		default: // the backup is of another cluster, and the epoch is the key of a slot's record
			b.epoch = s.core.NextRevision()
		}
		s.addBlockedSlot(&b)
		s.image.slotBlocked(&b)
	}
}

// dissolveLocks removes all contenders from a state that has lost its later history. Any of them
// may have been a holder since, or have ended; in the old order, a lower epoch could follow a
// higher one, and a working holder could count as a waiter. The occupied slots are blocked for
// the longest TTL of their lock.
func (s *State) dissolveLocks() {
	var locks []*lock
	s.locks.byName.Ascend(func(l *lock) bool {
		locks = append(locks, l)
		return true
	})
	for _, l := range locks {
		slots, longest := slices.Clone(l.blocked), uint32(0)
		for _, b := range slots {
			s.removeBlockedSlot(b)
		}
		for _, c := range l.queue() {
			slot, _ := s.leases.FindEpoch(c.epoch)
			lease := s.leases.At(slot)
			if longest = max(longest, lease.TTL); c.waits == nil {
				slots = append(slots, &blockedSlot{Identity: Identity{l.NS, lease.ID()}, epoch: c.epoch, limit: c.limit})
			}
			s.locks.dequeue(c)
			s.core.Sum -= c.digest()
			s.mail.AbandonCopies(s.leases.At(slot).Box)
			s.removeLease(slot)
		}
		for _, b := range slots {
			s.blockSlot(b, longest)
		}
	}
}
