package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/core"
)

// makeDeadLetters turns pending messages into dead letters.
func (s *Store) makeDeadLetters(b *mailbox, slots []uint32) {
	s.unlistMessages(b, slots...)
	limits := s.limits
	for _, slot := range slots {
		s.noteFailure(slot)
		s.noteLostCopy(slot)
		s.changeMessage(slot, func(m *message) {
			m.attempts++
			m.state, m.until, m.due = MessageDead, core.AddMS(s.core.ClusterMS, limits.DeadMS), 0
		})
		s.deadlines.Fix(slot)
		s.insertInto(&b.dead, slot)
		s.dead++
	}
	b.deadBytes += s.bodyBytes(slots)
	s.trimDead(b, int(limits.Dead), 2*len(slots))
}

// trimDead expires the dead letters beyond keep, but at most steps of them, so that one entry
// does not take long after the limit was lowered.
func (s *Store) trimDead(b *mailbox, keep, steps int) {
	if n := min(steps, len(b.dead)-keep); n > 0 {
		for _, slot := range s.oldestDead(b, n) {
			s.expireMessage(slot)
		}
	}
}

// oldestDead returns the n dead letters of a mailbox that would expire first.
func (r *mailroom) oldestDead(b *mailbox, n int) []uint32 {
	if n == 1 {
		return []uint32{slices.MinFunc(b.dead, r.byUntil)}
	}
	dead := slices.Clone(b.dead)
	slices.SortFunc(dead, r.byUntil)
	return dead[:n]
}

// Requeue moves a dead letter to the end of its mailbox, and counts its nacks from 0.
func (s *Store) Requeue(ns, id string, message MessageID) Result {
	b := s.currentMailbox(ns, id)
	if b == nil {
		return s.result(NoMessage)
	}
	slot, known := s.find(b, message)
	if !known || s.at(slot).state != MessageDead {
		return s.result(NoMessage)
	}
	if !s.limits.admit(b, uint64(s.at(slot).size)) { // a dead letter already counts for all other limits
		return s.result(MailboxFull)
	}
	s.core.NextRevision()
	s.requeueMessage(b, slot)
	return s.messageResult(OK, b, slot)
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
