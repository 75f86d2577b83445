package mail

import "maps"

// After a backlog of mail, its memory must become free for leases and history. The tombstones that
// remain are spread over the whole slab, so a pass over the mailboxes moves them to its front. Slots
// are not part of the replicated state, and each replica shrinks when its own slab needs it.
const (
	// A pass begins when a quarter of the slots are free, and at least minFreeSlots: about 3 MiB.
	minFreeSlots = 1 << 15
	// shrinkSteps is how many mailboxes and messages one entry visits, besides the rest of a mailbox.
	shrinkSteps = 4096

	// A map is copied when it is down to a quarter of a peak of at least minMapPeak entries, and to
	// maxCopiedEntries, which take about 20 ms.
	minMapPeak       = 1 << 12
	maxCopiedEntries = 1 << 18
)

// shrinker releases the memory of mail that is gone.
type shrinker struct {
	running bool     // a pass has begun
	next    int      // local number of the mailbox at which the pass continues
	maps    []func() // see mapShrinker
}

func (r *mailroom) initShrinker() {
	r.shrinker.maps = []func(){
		mapShrinker(&r.receipts),
		mapShrinker(&r.shares),
		mapShrinker(&r.first),
		mapShrinker(&r.failedAt),
		mapShrinker(&r.names),
		mapShrinker(&r.homes),
		mapShrinker(&r.senders.byName),
	}
}

// mapShrinker returns a function that replaces a map by a copy once most of its entries are gone,
// because Go's maps never shrink.
func mapShrinker[K comparable, V any](m *map[K]V) func() {
	peak := 0
	return func() {
		n := len(*m)
		peak = max(peak, n)
		if peak < minMapPeak || n > min(peak/4, maxCopiedEntries) {
			return
		}

		fitted := make(map[K]V, n)
		maps.Copy(fitted, *m)
		*m = fitted
		peak = n
	}
}

// shrink does a bounded part of the work. Nobody may hold a slot across the call.
func (s *Store) shrink() {
	k := &s.shrinker
	for _, shrinkMap := range k.maps {
		shrinkMap()
	}

	free := s.slots() - s.live
	if !k.running && free < max(s.slots()/4, minFreeSlots) {
		return
	}
	k.running = true

	for steps := shrinkSteps; steps > 0 && k.next < len(s.boxes); k.next++ {
		steps--
		if b := s.boxes[k.next]; b != nil {
			s.moveMessages(b, s.isBeyondNeed)
			steps -= len(b.pending) + len(b.dead) + b.tombstones
		}
	}
	if k.next < len(s.boxes) {
		return
	}

	k.running = false
	k.next = 0
	s.dropEmptyChunks()
	s.sources.truncate(len(s.chunks))
	s.senders.charges.truncate(len(s.chunks))
	s.deadlines.Shrink()
}

// moveMessages moves the messages and tombstones of a mailbox whose slots match.
func (s *Store) moveMessages(b *mailbox, match func(slot uint32) bool) {
	for _, list := range []sequence{b.pending, b.dead} {
		for _, slot := range list {
			if match(slot) {
				s.moveLive(b, slot)
			}
		}
	}

	for link := &b.oldest; *link != 0; link = &s.at(*link - 1).place {
		if match(*link - 1) {
			*link = s.moveMessage(b, *link-1, b.lost) + 1
		}
		b.newest = *link
	}
}

// isBeyondNeed reports whether a slot lies behind the part of the slab that has space for all messages.
func (s *Store) isBeyondNeed(slot uint32) bool { return int(slot) >= s.live && s.hasFreeBelow(slot) }

// moveLive moves a pending message or a dead letter.
func (s *Store) moveLive(b *mailbox, from uint32) {
	to := s.moveMessage(b, from, b.pending, b.nacked, b.barriers, b.dead)
	marks := s.at(to).marks

	s.deadlines.Replace(to)
	s.senders.charges.set(to, *s.senders.at(from))
	if marks&attributed != 0 {
		s.senders.of(to).queue.Replace(to)
	}

	if marks&copied != 0 {
		s.sources.set(to, s.sources.get(from))
		s.sources.set(from, BodyKey{})
	}
	if marks&original != 0 {
		key := s.bodyKey(to)
		s.shares[key] = share{refs: s.shares[key].refs, original: to + 1}
	}
}

// moveMessage does the part of a move that messages and tombstones have in common, and returns the
// new slot. lists are the lists of the mailbox that may have the message.
func (s *Store) moveMessage(b *mailbox, from uint32, lists ...sequence) (to uint32) {
	to = s.takeSlot()
	m := s.at(to)
	*m = *s.at(from)

	for _, list := range lists {
		if i := s.indexAfter(list, m.offset-1); i < len(list) && list[i] == from {
			list[i] = to
		}
	}
	s.ids.Swap(s.hash(b.local, m.id), from, to)
	moveEntry(s.first, from, to)
	moveEntry(s.failedAt, from, to)
	moveEntry(s.receipts, from, to)
	if m.marks&dirty != 0 {
		s.unflushed.messages = append(s.unflushed.messages, to)
	}

	s.releaseSlot(from)
	return to
}

func moveEntry[V any](m map[uint32]V, from, to uint32) {
	if value, ok := m[from]; ok {
		delete(m, from)
		m[to] = value
	}
}
