package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// A retained dead letter counts against the limits of its mailbox, and ends only by its age or by a
// command. The others are limited by Limits.Dead instead.

// heldBackReason is the reason of a dead letter that has not failed itself.
const heldBackReason = "expired behind a failed message"

// requeuedReason is the reason of a dead letter that no reader has taken since its requeue.
const requeuedReason = "expired unread after a requeue"

// diesAtExpiry reports whether a pending message becomes a dead letter when its TTL ends.
func (r *Reader) diesAtExpiry(slot uint32) bool {
	m := r.at(slot)
	if m.marks&original != 0 {
		return false
	}

	metFailure := m.attempts > 0 || m.marks&retained != 0 || r.isHeldBack(slot)
	return metFailure && !r.isStale(slot) && m.isForProgram(r.readerOf(r.boxes[m.box]))
}

// killOverdue turns a message into a dead letter because its TTL has ended.
func (s *Store) killOverdue(slot uint32) {
	m := s.at(slot)
	b := s.boxes[m.box]
	s.core.NextRevision()
	s.markMailboxChanged(b)

	switch {
	case m.attempts > 0: // it keeps the reason of its last nack
	case s.isHeldBack(slot):
		s.keepReason(slot, heldBackReason)
	default:
		s.keepReason(slot, requeuedReason)
	}

	s.retain(slot)
	s.makeDeadLetters(b, []uint32{slot})
}

// makeDeadLetters turns pending messages into dead letters.
func (s *Store) makeDeadLetters(b *mailbox, slots []uint32) {
	s.unlistMessages(b, slots...)
	for _, slot := range slots {
		s.noteFailure(slot)
		s.noteLostCopy(slot)
		s.changeMessage(slot, func(m *message) {
			m.state = MessageDead
			m.until = core.AddMS(s.core.ClusterMS, s.limits.DeadMS)
			m.due = 0
			m.marks &^= blocking
			if m.marks&retained != 0 {
				s.failedAt[slot] = s.core.ClusterMS
			}
		})
		s.deadlines.Fix(slot)
		s.listDead(b, slot)
	}
	s.trimDead(b, int(s.limits.Dead), 2*len(slots))
}

// listDead adds a dead letter to the lists of its mailbox.
func (r *mailroom) listDead(b *mailbox, slot uint32) {
	m := r.at(slot)
	r.insertInto(&b.dead, slot)
	r.dead++
	b.deadBytes += uint64(m.size)

	if m.marks&retained != 0 {
		b.retainedDead++
		b.retainedBytes += uint64(m.size)
	}
}

// unlistDead undoes listDead for dead letters that are sorted by offset.
func (r *mailroom) unlistDead(b *mailbox, slots []uint32) {
	r.removeFrom(&b.dead, slots...)
	r.dead -= len(slots)
	b.deadBytes -= r.bodyBytes(slots)

	for _, slot := range slots {
		if m := r.at(slot); m.marks&retained != 0 {
			b.retainedDead--
			b.retainedBytes -= uint64(m.size)
		}
	}
}

// trimDead expires the dead letters beyond keep that are not retained, but at most steps of them, so
// that one entry does not take long after the limit was lowered.
func (s *Store) trimDead(b *mailbox, keep, steps int) {
	excess := len(b.dead) - int(b.retainedDead) - keep
	if n := min(steps, excess); n > 0 {
		for _, slot := range s.oldestDead(b, n) {
			s.expireMessage(slot)
		}
	}
}

// oldestDead returns the n dead letters of a mailbox that would expire first, without retained ones.
func (r *mailroom) oldestDead(b *mailbox, n int) []uint32 {
	dead := slices.DeleteFunc(slices.Clone(b.dead), func(slot uint32) bool { return r.at(slot).marks&retained != 0 })
	if n == 1 {
		return []uint32{slices.MinFunc(dead, r.byUntil)}
	}

	slices.SortFunc(dead, r.byUntil)
	return dead[:n]
}

// Discard expires dead letters. Result.Acked is their number.
func (s *Store) Discard(ns, id string, messages []MessageID) Result {
	b := s.currentMailbox(ns, id)
	if !slices.ContainsFunc(messages, func(id MessageID) bool { return s.knows(b, id) }) {
		return s.result(core.NoMessage)
	}

	discarded := 0
	for _, message := range messages {
		if slot, known := s.find(b, message); known && s.at(slot).state == MessageDead {
			s.expireMessage(slot)
			discarded++
		}
	}

	if discarded > 0 {
		s.topUp(b)
	}
	return Result{Revision: s.core.Revision, Effect: Effect{Acked: discarded, Pending: len(b.pending)}}
}

// Requeue moves a dead letter to the end of its mailbox, and resets its count of nacks.
func (s *Store) Requeue(ns, id string, message MessageID) Result {
	b := s.currentMailbox(ns, id)
	if b == nil {
		return s.result(core.NoMessage)
	}
	slot, known := s.find(b, message)
	if !known || s.at(slot).state != MessageDead {
		return s.result(core.NoMessage)
	}

	// A dead letter already counts for all other limits, and a retained one for these too.
	if m := s.at(slot); m.marks&retained == 0 && !s.limits.admit(b, uint64(m.size)) {
		return s.result(core.MailboxFull)
	}

	s.core.NextRevision()
	s.requeueMessage(b, slot)
	return s.messageResult(core.OK, b, slot)
}

// requeueMessage makes a dead letter a pending message with a new offset. Its records keep
// their keys, which have the first offset.
func (s *Store) requeueMessage(b *mailbox, slot uint32) {
	s.unlistMessages(b, slot)
	s.forgetReason(slot)

	first := s.firstOffset(slot)
	s.changeMessage(slot, func(m *message) {
		m.attempts = 0
		m.marks |= moved
		s.first[slot] = first
		s.enqueue(b, slot, core.AddMS(s.core.ClusterMS, uint64(m.ttl)))
	})
	s.deadlines.Fix(slot)
}
