package mail

import "github.com/rollcall/rollcall/registry/internal/slotset"

// The slab grows by chunks of this size, so that growth copies no messages.
const (
	chunkBits = 8
	chunkSize = 1 << chunkBits
)

// messages is a slab. A slot is the place of a message in it, and is reused when its tombstone goes.
// A message may get another slot at the end of an entry; see shrink.go.
type messages struct {
	chunks  []*[chunkSize]message
	usage   []chunkUsage // by chunk
	hasFree slotset.Heap // the chunks with a free slot, the lowest first, so that the last ones become empty
	live    int
}

type chunkUsage struct {
	free  uint32 // first free slot + 1, 0 for none
	live  uint32
	place uint32 // position in messages.hasFree
}

func (s *messages) init() {
	s.hasFree = slotset.NewHeap(
		func(a, b uint32) bool { return a < b },
		func(chunk uint32) *uint32 { return &s.usage[chunk].place },
	)
}

func (s *messages) at(slot uint32) *message {
	return &s.chunks[slot>>chunkBits][slot%chunkSize]
}

// slots returns the number of slots, including free ones.
func (s *messages) slots() int { return len(s.chunks) * chunkSize }

// takeSlot returns a free slot of the lowest chunk that has one. Its message is zero.
func (s *messages) takeSlot() uint32 {
	if s.hasFree.Len() == 0 {
		s.grow()
	}
	chunk, _ := s.hasFree.First()
	u := &s.usage[chunk]

	slot := u.free - 1
	u.free = s.at(slot).place
	if u.free == 0 {
		s.hasFree.Remove(chunk)
	}

	*s.at(slot) = message{}
	u.live++
	s.live++
	return slot
}

func (s *messages) releaseSlot(slot uint32) {
	chunk := slot >> chunkBits
	u := &s.usage[chunk]
	if u.free == 0 {
		s.hasFree.Add(chunk)
	}

	*s.at(slot) = message{place: u.free}
	u.free = slot + 1
	u.live--
	s.live--
}

// hasFreeBelow reports whether a chunk before the chunk of slot has a free slot.
func (s *messages) hasFreeBelow(slot uint32) bool {
	chunk, some := s.hasFree.First()
	return some && chunk < slot>>chunkBits
}

func (s *messages) grow() {
	chunk := uint32(len(s.chunks))
	base := chunk << chunkBits
	s.chunks = append(s.chunks, new([chunkSize]message))
	for slot := base; slot < base+chunkSize-1; slot++ {
		s.at(slot).place = slot + 2
	}

	s.usage = append(s.usage, chunkUsage{free: base + 1})
	s.hasFree.Add(chunk)
}

// dropEmptyChunks frees the empty chunks at the end of the slab.
func (s *messages) dropEmptyChunks() {
	for last := len(s.chunks) - 1; last >= 0 && s.usage[last].live == 0; last-- {
		s.hasFree.Remove(uint32(last))
		s.chunks[last] = nil
		s.chunks = s.chunks[:last]
		s.usage = s.usage[:last]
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

// column holds a further field of some messages, by slot. It has memory only for the chunks of the
// slab in which a message has had that field.
type column[T any] struct {
	chunks []*[chunkSize]T
}

// at returns the field of a slot for which set was called.
func (c *column[T]) at(slot uint32) *T { return &c.chunks[slot>>chunkBits][slot%chunkSize] }

// get returns the field of any slot; zero if it was never set.
func (c *column[T]) get(slot uint32) (value T) {
	if chunk := int(slot >> chunkBits); chunk >= len(c.chunks) || c.chunks[chunk] == nil {
		return value
	}
	return *c.at(slot)
}

func (c *column[T]) set(slot uint32, value T) {
	chunk := int(slot >> chunkBits)
	for chunk >= len(c.chunks) {
		c.chunks = append(c.chunks, nil)
	}
	if c.chunks[chunk] == nil {
		c.chunks[chunk] = new([chunkSize]T)
	}
	*c.at(slot) = value
}

// truncate frees all but the first n chunks.
func (c *column[T]) truncate(n int) {
	if n < len(c.chunks) {
		clear(c.chunks[n:])
		c.chunks = c.chunks[:n]
	}
}
