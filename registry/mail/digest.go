package mail

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/digest"
)

// changeMessage changes a message by f, and updates the digest and the persisted state.
func (s *Store) changeMessage(slot uint32, f func(*message)) {
	m := s.at(slot)
	s.core.Sum -= s.digest(slot)
	f(m)
	s.core.Sum += s.digest(slot)
	s.unflushed.messageChanged(slot, m)
}

// changeMailbox changes fields of a mailbox by f, and updates the digest and the persisted
// state.
func (s *Store) changeMailbox(b *mailbox, f func(*mailbox)) {
	s.core.Sum -= b.digest()
	f(b)
	s.core.Sum += b.digest()
	s.unflushed.mailboxChanged(b)
}

// markMailboxChanged notes that a mailbox changed with the current revision.
func (s *Store) markMailboxChanged(b *mailbox) {
	s.changeMailbox(b, func(b *mailbox) { b.revision = s.core.Revision })
}

// Digest computes the sum of the hashes of all mailboxes, messages and gaps.
func (s *Store) Digest() uint64 {
	r := &s.mailroom
	sum := digestFloor(r.floor)
	r.each(func(slot uint32, _ *message) { sum += r.digest(slot) })
	for _, b := range r.boxes {
		if b != nil {
			sum += b.digest()
		}
	}
	for _, n := range r.gaps.names {
		sum += r.gaps.list[n].digest()
	}
	return sum
}

// digest hashes a message without its body and the reason of its last nack.
func (r *mailroom) digest(slot uint32) uint64 {
	m := r.at(slot)
	h := digest.Mix(binary.LittleEndian.Uint64(m.id[:]), binary.LittleEndian.Uint64(m.id[8:]))
	h = digest.Mix(h, r.boxes[m.box].number)
	h = digest.Mix(digest.Mix(h, m.offset), r.firstOffset(slot))
	h = r.digestSender(r.digestSharing(digest.Mix(digest.Mix(h, m.until), m.due), slot), slot)
	if m.marks&retained != 0 {
		h = digest.Mix(h, r.failedAt[slot])
	}

	marks := m.marks & (strict | personal | retained | blocking)
	return digest.Mix(digest.Mix(h, uint64(m.ttl)<<32|uint64(m.size)), uint64(marks)<<40|uint64(m.attempts)<<8|uint64(m.state))
}

// digest hashes the fields of a mailbox itself, without its messages.
func (b *mailbox) digest() uint64 {
	h := digest.Mix(b.name, b.number)
	h = digest.Mix(digest.Mix(h, b.last), b.revision)
	for _, m := range b.misses {
		h = digest.Mix(digest.MixString(h, m.Service), m.Revision)
	}
	if b.behind {
		h = digest.Mix(h, b.stale)
	}
	if b.heldUpTo != 0 {
		h = digest.Mix(h, b.heldUpTo)
	}
	if b.unread != nil {
		h = b.unread.mix(h)
	}
	return digest.Mix(digest.Mix(h, b.forgotten.From), b.forgotten.To)
}

func digestFloor(floor uint64) uint64 {
	if floor == 0 {
		return 0
	}
	return digest.Mix(floor, digest.SeedA)
}
