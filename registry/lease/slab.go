package lease

// The slab grows by chunks of this size, so that leases are never copied.
const (
	chunkBits = 8
	chunkSize = 1 << chunkBits
)

// slab holds the live leases. A slot is the position of a lease in it, and is reused after the
// lease has ended.
type slab struct {
	chunks []*[chunkSize]Live
	free   uint32 // first free slot + 1, 0 for none
	live   int
}

// At returns the lease in a slot below Slots. Its Epoch is 0 if the slot is free.
func (s *slab) At(slot uint32) *Live {
	return &s.chunks[slot>>chunkBits][slot%chunkSize]
}

// Len returns the number of live leases.
func (s *slab) Len() int { return s.live }

// Slots returns the number of slots, including free ones. It never shrinks.
func (s *slab) Slots() int { return len(s.chunks) * chunkSize }

// takeSlot returns a free slot, whose lease is zero.
func (s *slab) takeSlot() uint32 {
	if s.free == 0 {
		s.grow()
	}

	slot := s.free - 1
	l := s.At(slot)
	s.free = l.TTL
	*l = Live{}
	s.live++
	return slot
}

func (s *slab) releaseSlot(slot uint32) {
	*s.At(slot) = Live{TTL: s.free}
	s.free = slot + 1
	s.live--
}

func (s *slab) grow() {
	base := uint32(len(s.chunks)) << chunkBits
	s.chunks = append(s.chunks, new([chunkSize]Live))
	for i := uint32(chunkSize); i > 0; i-- {
		s.At(base + i - 1).TTL = s.free
		s.free = base + i
	}
}

// Each calls f with every live lease, by slot.
func (s *slab) Each(f func(slot uint32, l *Live)) {
	for c, chunk := range s.chunks {
		for i := range chunk {
			if l := &chunk[i]; l.Epoch != 0 {
				f(uint32(c)<<chunkBits|uint32(i), l)
			}
		}
	}
}
