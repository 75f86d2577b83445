package lock

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// OccupiedSlots returns a copy of the held and blocked slots, for Inherit. Until counts from now, because
// a backup has another cluster time.
func (r *Reader) OccupiedSlots() []BlockedSlot {
	var slots []BlockedSlot
	r.byName.Ascend(func(l *Lock) bool {
		for _, c := range l.Holders {
			live := r.leases.Live(c.Epoch)
			slots = append(slots, BlockedSlot{
				Identity: core.Identity{NS: l.NS, ID: live.ID()},
				Epoch:    c.Epoch,
				Until:    blockingTime(live.TTL),
				limit:    c.limit,
			})
		}
		for _, b := range l.Blocked {
			slots = append(slots, BlockedSlot{
				Identity: b.Identity,
				Epoch:    b.Epoch,
				Until:    b.Until - min(b.Until, r.core.ClusterMS),
				limit:    b.limit,
			})
		}
		return true
	})
	return slots
}

// Dissolve removes all contenders from a state that has lost its later history, and calls remove for
// the lease of each. Any of them may have been a holder since, or have ended; in the old order, a lower
// epoch could follow a higher one, and a working holder could count as a waiter. The occupied slots are
// blocked for the longest TTL of their lock.
func (t *Table) Dissolve(remove func(epoch uint64)) {
	var all []*Lock
	t.byName.Ascend(func(l *Lock) bool {
		all = append(all, l)
		return true
	})

	for _, l := range all {
		t.dissolve(l, remove)
	}
}

func (t *Table) dissolve(l *Lock, remove func(epoch uint64)) {
	slots := slices.Clone(l.Blocked)
	for _, b := range slots {
		t.unblock(b)
	}

	queue := slices.Clone(l.Holders)
	l.eachWaiter(l.Waiting(), func(c *Contender) { queue = append(queue, c) })

	var longestTTL uint32
	for _, c := range queue {
		live := t.leases.Live(c.Epoch)
		longestTTL = max(longestTTL, live.TTL)
		if !c.Waits() {
			holder := core.Identity{NS: l.NS, ID: live.ID()}
			slots = append(slots, &BlockedSlot{Identity: holder, Epoch: c.Epoch, limit: c.limit})
		}
		t.dequeue(c)
		remove(c.Epoch)
	}

	for _, b := range slots {
		t.blockFor(b, longestTTL)
	}
}

// Inherit blocks the OccupiedSlots of the state that a backup replaces, after Dissolve. A lock may then
// have more blocked slots than its limit.
func (t *Table) Inherit(replaced []BlockedSlot) {
	restored := make(map[uint64]*BlockedSlot, t.blocked.Len())
	t.blocked.Ascend(func(b *BlockedSlot) bool {
		restored[b.Epoch] = b
		return true
	})

	for _, b := range replaced {
		b.Until = core.AddMS(t.core.ClusterMS, b.Until)

		existing := restored[b.Epoch]
		switch {
		case existing == nil:
		case existing.Identity == b.Identity:
			t.unblock(existing)
			b.Until = max(b.Until, existing.Until)
			b.stored = existing.stored
		default:
			// The backup comes from another cluster. The epoch is the key of a slot's record, so it
			// must be unique.
			b.Epoch = t.core.NextRevision()
		}

		t.block(&b)
		t.noteBlocked(&b)
	}
}
