package registry

import (
	"slices"
	"sort"
)

// message is a message in memory. It has 64 bytes and no pointer, so that a million messages
// cost the garbage collector nothing. Its body is in the durable image only. Times are
// cluster times, in milliseconds.
type message struct {
	id       MessageID
	offset   uint64 // 0: the slot is free
	until    uint64 // when it expires; of a tombstone, when its message ended
	due      uint64 // when a nacked message may be read again, 0 once it was; of a tombstone, the revision at which it ended
	ttl      uint32 // milliseconds, for a requeue
	box      uint32 // local number of its mailbox
	size     uint32 // bytes of the body
	place    uint32 // position in mailroom.deadlines; of a tombstone or a free slot, the next one + 1
	attempts uint32 // nacks
	state    MessageState
	marks    mark
}

// The marks that only messages have.
const (
	moved      mark = 4 << iota // it was requeued: the keys of its records have its first offset
	reasoned                    // its last nack had a reason
	copied                      // it is a pending or dead copy of an original, whose body it shares
	original                    // a Deliver made it, in the mailbox of an owner or a service
	attributed                  // it is pending or a dead letter, and has a sender
)

// messages is a slab of messages, like the slab of leases.
type messages struct {
	chunks []*[chunkSize]message
	free   uint32 // first free slot + 1, 0 for none
	live   int
}

func (s *messages) at(slot uint32) *message {
	return &s.chunks[slot>>chunkBits][slot%chunkSize]
}

// takeSlot returns a free slot, whose message is zero.
func (s *messages) takeSlot() uint32 {
	if s.free == 0 {
		s.grow()
	}
	slot := s.free - 1
	s.free = s.at(slot).place
	*s.at(slot) = message{}
	s.live++
	return slot
}

func (s *messages) releaseSlot(slot uint32) {
	*s.at(slot) = message{place: s.free}
	s.free = slot + 1
	s.live--
}

func (s *messages) grow() {
	base := uint32(len(s.chunks)) << chunkBits
	s.chunks = append(s.chunks, new([chunkSize]message))
	for i := uint32(chunkSize); i > 0; i-- {
		s.at(base + i - 1).place = s.free
		s.free = base + i
	}
}

// each calls f with every message, tombstones too, by slot.
func (s *messages) each(f func(slot uint32, m *message)) {
	for c, chunk := range s.chunks {
		for i := range chunk {
			if m := &chunk[i]; m.offset != 0 {
				f(uint32(c)<<chunkBits|uint32(i), m)
			}
		}
	}
}

// sequence is a list of messages of one mailbox, sorted by offset. To remove a message moves
// those behind it, which are four bytes each.
type sequence []uint32

// shrinkFrom is the least capacity of a sequence that is copied to less memory when it is
// mostly empty.
const shrinkFrom = 64

// indexAfter returns the index of the first message in q with a greater offset.
func (r *mailroom) indexAfter(q sequence, offset uint64) int {
	return sort.Search(len(q), func(i int) bool { return r.at(q[i]).offset > offset })
}

// insertInto inserts a message into q by its offset.
func (r *mailroom) insertInto(q *sequence, slot uint32) {
	*q = slices.Insert(*q, r.indexAfter(*q, r.at(slot).offset), slot)
}

// removeFrom removes messages from q. All must be in q, and in the same order.
func (r *mailroom) removeFrom(q *sequence, slots ...uint32) {
	if len(slots) == 0 {
		return
	}
	list := *q
	to := r.indexAfter(list, r.at(slots[0]).offset-1)
	for from := to; from < len(list); from++ {
		if len(slots) == 0 {
			to += copy(list[to:], list[from:])
			break
		}
		if list[from] == slots[0] {
			slots = slots[1:]
			continue
		}
		list[to] = list[from]
		to++
	}
	*q = list[:to].fitted()
}

// fitted returns q, or a copy of it if q has much more memory than it needs.
func (q sequence) fitted() sequence {
	switch {
	case len(q) == 0:
		return nil
	case cap(q) >= shrinkFrom && len(q) < cap(q)/4:
		return slices.Clone(q)
	}
	return q
}

// slotHeap is a binary heap of slots with the first one on top. Its order must be total, so
// that every replica takes the same slot from the top, whatever the layout of its heap.
type slotHeap struct {
	slots  []uint32
	before func(a, b uint32) bool
	place  func(slot uint32) *uint32 // where the position of a slot is kept
}

// first returns the slot on top.
func (a *slotHeap) first() (slot uint32, some bool) {
	if len(a.slots) == 0 {
		return 0, false
	}
	return a.slots[0], true
}

func (a *slotHeap) add(slot uint32) {
	a.slots = append(a.slots, slot)
	a.setPosition(len(a.slots)-1, slot)
	a.siftUp(len(a.slots) - 1)
}

// remove removes a slot, which must be in the heap.
func (a *slotHeap) remove(slot uint32) {
	hole, last := int(*a.place(slot)), len(a.slots)-1
	filler := a.slots[last]
	a.slots = a.slots[:last]
	if hole != last {
		a.setPosition(hole, filler)
		a.fix(filler)
	}
}

// fix moves a slot to its new position after its rank has changed.
func (a *slotHeap) fix(slot uint32) {
	a.siftDown(int(*a.place(slot)))
	a.siftUp(int(*a.place(slot)))
}

func (a *slotHeap) setPosition(i int, slot uint32) {
	a.slots[i] = slot
	*a.place(slot) = uint32(i)
}

func (a *slotHeap) swap(i, j int) {
	x, y := a.slots[i], a.slots[j]
	a.setPosition(i, y)
	a.setPosition(j, x)
}

func (a *slotHeap) siftUp(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !a.before(a.slots[i], a.slots[parent]) {
			return
		}
		a.swap(i, parent)
		i = parent
	}
}

func (a *slotHeap) siftDown(i int) {
	for {
		child := 2*i + 1
		if child >= len(a.slots) {
			return
		}
		if right := child + 1; right < len(a.slots) && a.before(a.slots[right], a.slots[child]) {
			child = right
		}
		if !a.before(a.slots[child], a.slots[i]) {
			return
		}
		a.swap(i, child)
		i = child
	}
}
