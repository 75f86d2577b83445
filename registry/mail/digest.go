package mail

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/digest"
)

// changeMessage applies f to a message. It updates the digest, and marks the message for the next Flush.
func (s *Store) changeMessage(slot uint32, f func(*message)) {
	m := s.at(slot)
	s.core.Sum -= s.digest(slot)
	f(m)
	s.core.Sum += s.digest(slot)
	s.unflushed.messageChanged(slot, m)
}

// changeMailbox applies f to a mailbox. It updates the digest, and marks the mailbox for the next Flush.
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
	h = digest.Mix(h, m.offset)
	h = digest.Mix(h, r.firstOffset(slot))
	h = digest.Mix(h, m.until)
	h = digest.Mix(h, m.due)

	h = r.digestSharing(h, slot)
	h = r.digestSender(h, slot)
	if m.marks&retained != 0 {
		h = digest.Mix(h, r.failedAt[slot])
	}

	marks := m.marks & (strict | personal | retained | blocking)
	h = digest.Mix(h, uint64(m.ttl)<<32|uint64(m.size))
	return digest.Mix(h, uint64(marks)<<40|uint64(m.attempts)<<8|uint64(m.state))
}

// digest hashes the fields of a mailbox itself, without its messages.
func (b *mailbox) digest() uint64 {
	h := digest.Mix(b.name, b.number)
	h = digest.Mix(h, b.last)
	h = digest.Mix(h, b.revision)

	for _, m := range b.misses {
		h = digest.MixString(h, m.Service)
		h = digest.Mix(h, m.Revision)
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

	h = digest.Mix(h, b.forgotten.From)
	return digest.Mix(h, b.forgotten.To)
}

func digestFloor(floor uint64) uint64 {
	if floor == 0 {
		return 0
	}
	return digest.Mix(floor, digest.SeedA)
}
