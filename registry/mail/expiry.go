package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// unlistMessages removes messages from the lists of their mailbox. They have to be all
// pending or all dead letters, and sorted by offset.
func (s *Store) unlistMessages(b *mailbox, slots ...uint32) {
	if len(slots) == 0 {
		return
	}
	if s.at(slots[0]).state == MessageDead {
		s.unlistDead(b, slots)
		return
	}

	s.removeFrom(&b.pending, slots...)
	b.bytes -= s.bodyBytes(slots)
	s.unlistBarriers(b, slots)
	if len(b.nacked) > 0 {
		nacked := slices.DeleteFunc(slices.Clone(slots), func(slot uint32) bool { return s.at(slot).attempts == 0 })
		s.removeFrom(&b.nacked, nacked...)
	}
}

// bodyBytes returns the total size of the bodies of some messages.
func (r *mailroom) bodyBytes(slots []uint32) (bytes uint64) {
	for _, slot := range slots {
		bytes += uint64(r.at(slot).size)
	}
	return bytes
}

// expireMessage ends a message or a dead letter that is overdue, or for which there is no capacity.
// Each call takes a revision.
func (s *Store) expireMessage(slot uint32) {
	b := s.boxes[s.at(slot).box]
	s.core.NextRevision()
	s.markMailboxChanged(b)

	s.noteFailure(slot)
	s.noteLostCopy(slot)
	s.unlistMessages(b, slot)
	s.makeTombstone(b, slot, MessageExpired)
}

// makeTombstone turns a message that is in no list any more into a tombstone with the current
// revision, and deletes its body.
func (s *Store) makeTombstone(b *mailbox, slot uint32, state MessageState) {
	s.releaseMessage(b, slot)
	s.changeMessage(slot, func(m *message) {
		m.state = state
		m.until = s.core.ClusterMS
		m.due = s.core.Revision
		m.place = 0
	})

	if state == MessageExpired {
		s.insertInto(&b.lost, slot)
	}
	s.queueTombstone(b, slot)
	s.entry.ended++
	s.trimTombstones(b, 2)
}

// releaseMessage frees the deadline, the body and the quota of a message that is in no list any more.
func (s *Store) releaseMessage(b *mailbox, slot uint32) {
	s.deadlines.Remove(slot)
	s.forgetReason(slot)
	s.uncharge(slot)
	s.releaseMarks(slot)
	s.releaseBody(slot)
	s.uncountBody(slot)
	s.recordOccupied(b)
}

// trimTombstones forgets the tombstones beyond the limit, but at most steps of them, so that
// one entry does not take long after the limit was lowered.
func (s *Store) trimTombstones(b *mailbox, steps int) {
	keep := int(s.limits.Tombstones)
	for ; steps > 0 && b.tombstones > keep; steps-- {
		s.forgetTombstone(b)
	}
}

// queueTombstone appends a tombstone to the queue of its mailbox.
func (r *mailroom) queueTombstone(b *mailbox, slot uint32) {
	b.tombstones++
	if b.oldest == 0 {
		b.oldest = slot + 1
		b.newest = slot + 1
		r.aging.Add(b.local)
		return
	}

	r.at(b.newest - 1).place = slot + 1
	b.newest = slot + 1
}

// forgetTombstone forgets the oldest tombstone of a mailbox. If the message expired, its
// offset becomes part of the mailbox's gap.
func (s *Store) forgetTombstone(b *mailbox) {
	slot := b.oldest - 1
	m := s.at(slot)
	if m.state == MessageExpired {
		s.removeFrom(&b.lost, slot)
		s.widenGap(b, m.offset)
	}
	if b.unread != nil && !b.unread.isRecent(s.core.ClusterMS) {
		s.setUnread(b, nil)
	}

	s.unqueueTombstone(b)
	s.forgetMessage(b, slot)
}

// forgetMessage removes a released message that is in no list or queue.
func (s *Store) forgetMessage(b *mailbox, slot uint32) {
	m := s.at(slot)
	s.core.Sum -= s.digest(slot)
	s.unflushed.messageLost(s.bodyKey(slot), m)

	s.ids.Remove(s.hash(b.local, m.id), slot)
	delete(s.first, slot)
	delete(s.receipts, slot)
	s.releaseSlot(slot)
}

// unqueueTombstone removes the oldest tombstone from the queue of its mailbox.
func (s *Store) unqueueTombstone(b *mailbox) {
	b.tombstones--
	b.oldest = s.at(b.oldest - 1).place
	if b.oldest != 0 {
		s.aging.Fix(b.local)
		return
	}

	b.newest = 0
	s.aging.Remove(b.local)
	if b.isEmpty() {
		s.idle.Add(b.local)
	}
}

// expirySteps is how many messages one entry may expire, and how many tombstones and mailboxes
// it may forget, in addition to twice the number that it creates. The rest waits for the next
// entry.
const expirySteps = 1000

// EndEntry lets mailboxes catch up. Then it expires messages, and forgets tombstones and mailboxes,
// that exceed a limit at the cluster time of the entry.
func (s *Store) EndEntry(uint64) {
	s.catchUpMailboxes()
	s.expireMail()
	s.expireFailedOriginals()

	forgotten := s.forgetTombstones()
	s.forgetMailboxes(expirySteps + forgotten)
	s.shrink()

	s.entry.sent = 0
	s.entry.ended = 0
	s.entry.scanned = 0
}

// tombstoneSlack is how long a tombstone may outlive Limits.TombstoneMS before an entry is proposed only to
// remove it, in milliseconds.
const tombstoneSlack = 1000

// Overdue reports whether a message, dead letter or tombstone is past its deadline, or mailboxes have
// to catch up.
func (s *Store) Overdue(now uint64) bool {
	if slot, ok := s.deadlines.First(); ok && s.at(slot).until <= now {
		return true
	}
	if s.CatchingUp() {
		return true
	}

	n, ok := s.aging.First()
	return ok && now-s.oldestTombstoneEnd(n) > core.AddMS(s.limits.TombstoneMS, tombstoneSlack)
}

// expireMail ends a bounded number of overdue messages and dead letters, the earliest first.
func (s *Store) expireMail() {
	for range expirySteps + 2*s.entry.sent {
		slot, some := s.deadlines.First()
		if !some || s.at(slot).until > s.core.ClusterMS {
			return
		}
		s.endOverdue(slot)
	}
}

// endOverdue expires an overdue message or dead letter, or turns the message into a dead letter.
func (s *Store) endOverdue(slot uint32) {
	if s.at(slot).state == MessageDead || s.core.Rules < core.ReliableMailRules {
		s.expireMessage(slot)
		return
	}

	if s.diesAtExpiry(slot) {
		s.expired++
		s.killOverdue(slot)
		return
	}

	if !s.hasSiblings(slot) {
		s.expired++
		s.noteUnread(slot)
	}
	s.expireMessage(slot)
}

// hasSiblings reports whether a message to an owner exists elsewhere too, as its original or as a copy.
// They expire together, and only the last one counts.
func (r *mailroom) hasSiblings(slot uint32) bool {
	return !r.isForService(slot) && r.shares[r.contentKey(slot)].refs > 1
}

// forgetTombstones forgets a bounded number of tombstones that exceed a limit, the oldest first.
func (s *Store) forgetTombstones() (forgotten int) {
	for range expirySteps + 2*s.entry.ended {
		n, ok := s.aging.First()
		if !ok {
			break
		}

		age := s.core.ClusterMS - s.oldestTombstoneEnd(n)
		if age <= s.limits.TombstoneMS && !s.tooManyTombstones() {
			break
		}

		s.forgetTombstone(s.boxes[n])
		forgotten++
	}
	return forgotten
}

// tooManyTombstones reports whether the tombstones of all mailboxes take more memory than their
// share.
func (s *Store) tooManyTombstones() bool {
	return s.core.Rules >= core.MailWeightRules && s.tombstoneWeight() > s.limits.TotalBytes/tombstoneShare
}

// oldestTombstoneEnd returns when the message of a mailbox's oldest tombstone ended.
func (r *mailroom) oldestTombstoneEnd(box uint32) uint64 { return r.at(r.boxes[box].oldest - 1).until }

// forgetMailboxes forgets the idle mailboxes beyond Limits.Idle, but at most steps of them.
func (s *Store) forgetMailboxes(steps int) {
	keep := int(s.limits.Idle)
	for ; steps > 0 && s.idle.Len() > keep; steps-- {
		n, _ := s.idle.First()
		s.closeMailbox(s.boxes[n])
	}
}
