package mail

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// The delay after which a nacked message is due again, in milliseconds. It doubles with
// every nack.
const (
	nackFirst = 200
	nackMax   = 30_000
)

// peopleAttempts is the default of Limits.MaxAttempts for people and rooms.
const peopleAttempts = 5

// Failure has the options of a nack.
type Failure struct {
	Attempt   uint32 // unless it is 0, the nack skips messages whose next nack has another number
	Reason    string
	GiveUp    bool // the messages become dead letters at once
	Unordered bool // the messages hold back no later one, unless they are strict
}

// Nack postpones pending messages, or makes dead letters of them.
func (s *Store) Nack(ns, id string, messages []MessageID, f Failure) Result {
	b := s.currentMailbox(ns, id)
	slots, known := s.pendingAmong(b, messages)
	if !known {
		return s.result(core.NoMessage)
	}
	slots = s.withoutRepeats(s.sortByOffset(slots), f.Attempt)

	r := s.result(core.OK)
	if len(slots) > 0 {
		r.Revision = s.core.NextRevision()
		r.Nacked = len(slots)
		r.Dead = s.countNacks(b, slots, f)
	}
	if b != nil {
		r.Pending = len(b.pending)
	}
	return r
}

// withoutRepeats returns the messages whose next nack has the number attempt, so that a
// repeated Nack has no effect. With attempt 0 it returns all.
func (r *mailroom) withoutRepeats(slots []uint32, attempt uint32) []uint32 {
	if attempt == 0 {
		return slots
	}
	return slices.DeleteFunc(slots, func(slot uint32) bool { return r.at(slot).attempts+1 != attempt })
}

// countNacks counts one more nack for each of some pending messages. It returns how many of
// them became dead letters.
func (s *Store) countNacks(b *mailbox, slots []uint32, f Failure) (died int) {
	s.markMailboxChanged(b)
	kind := s.readerOf(b)

	var dead []uint32
	for _, slot := range slots {
		m := s.at(slot)
		s.keepReason(slot, f.Reason)
		s.postponeMessage(b, slot)

		isFirst := m.attempts == 1 || m.marks&retained == 0
		if isFirst && m.isForProgram(kind) {
			s.retain(slot)
		}

		if f.GiveUp || s.hasUsedAttempts(m) {
			dead = append(dead, slot)
			continue
		}

		s.notifyReaders(b)
		if m.marks&retained != 0 {
			s.awaitRetry(b, slot, f.Unordered)
		}
	}

	s.makeDeadLetters(b, dead)
	return len(dead)
}

// awaitRetry keeps the place of a retained message that has failed.
func (s *Store) awaitRetry(b *mailbox, slot uint32, unordered bool) {
	m := s.at(slot)
	blocks := m.marks&strict != 0 || !unordered && s.isOrdered(slot, programReader)
	s.setBlocking(b, slot, blocks)

	if !s.isForService(slot) {
		s.holdUpTo(b, m.offset)
	}
}

// hasUsedAttempts reports whether the last nack of a message makes it a dead letter.
func (s *Store) hasUsedAttempts(m *message) bool {
	limit := s.limits.MaxAttempts
	if m.marks&retained == 0 {
		limit = cmp.Or(limit, peopleAttempts)
	}

	return limit != 0 && m.attempts >= limit
}

// postponeMessage counts a nack, and makes the message due again after its delay.
func (s *Store) postponeMessage(b *mailbox, slot uint32) {
	if s.at(slot).attempts == 0 {
		s.insertInto(&b.nacked, slot)
	}
	s.changeMessage(slot, func(m *message) {
		m.due = core.AddMS(s.core.ClusterMS, nackDelay(m.attempts))
		m.attempts++
	})
}

// nackDelay returns the delay after a nack, given the number of nacks before it.
func nackDelay(nacks uint32) uint64 { return min(nackMax, uint64(nackFirst)<<min(nacks, 16)) }
