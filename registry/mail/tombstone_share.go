package mail

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/internal/ordered"
)

const (
	// trimSlack is the part of their share that tombstones give up beyond the excess, so that trims are rare.
	trimSlack = 64
	// trimSteps is the most tombstones that TombstoneCutoff scans.
	trimSteps = 20_000
)

// queuedTombstone is a tombstone in the queue of a mailbox.
type queuedTombstone struct {
	ended uint64 // cluster time
	slot  uint32
}

// TombstoneCutoff reports whether the tombstones exceed their share of a capacity in bytes. If they do,
// the tombstones that ended up to cutoff, in cluster time, should be forgotten next. It changes nothing.
func (s *Store) TombstoneCutoff(capacity uint64) (cutoff uint64, exceeds bool) {
	share := s.TombstoneShare(capacity)
	weight := s.tombstoneWeight()
	if weight <= share {
		return 0, false
	}

	excess := weight - share + share/trimSlack
	var freed uint64
	var steps int
	for m := range s.oldestTombstones {
		cutoff = m.until
		exceeds = true

		freed += messageOverhead
		if isLast := m.place == 0; isLast && !s.boxes[m.box].occupied {
			freed += mailboxOverhead
		}

		steps++
		if freed >= excess || steps == trimSteps {
			break
		}
	}
	return cutoff, exceeds
}

// TombstoneShare returns the weight that the tombstones may have within a capacity in bytes.
func (s *Store) TombstoneShare(capacity uint64) uint64 { return capacity / tombstoneShare }

// OldestTombstone returns the cluster time at which the message of the oldest tombstone ended.
func (s *Store) OldestTombstone() (ended uint64, some bool) {
	for m := range s.oldestTombstones {
		return m.until, true
	}
	return 0, false
}

// oldestTombstones yields the tombstones of all mailboxes, the oldest first. It merges their queues, and
// opens a queue only when the mailbox above it in the heap has had its turn.
func (s *Store) oldestTombstones(yield func(*message) bool) {
	const degree = 16
	next := ordered.New(degree, func(a, b queuedTombstone) bool {
		return cmp.Or(cmp.Compare(a.ended, b.ended), cmp.Compare(a.slot, b.slot)) < 0
	})
	add := func(slot uint32) { next.ReplaceOrInsert(queuedTombstone{ended: s.at(slot).until, slot: slot}) }

	if box, some := s.aging.First(); some {
		add(s.boxes[box].oldest - 1)
	}
	for {
		oldest, some := next.Min()
		if !some || !yield(s.at(oldest.slot)) {
			return
		}
		next.DeleteMin()

		m := s.at(oldest.slot)
		if m.place != 0 {
			add(m.place - 1)
		}
		if s.boxes[m.box].oldest-1 == oldest.slot {
			for _, box := range s.aging.Below(m.box) {
				add(s.boxes[box].oldest - 1)
			}
		}
	}
}
