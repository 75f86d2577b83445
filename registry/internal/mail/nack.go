package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/core"
)

// The delay after which a nacked message is due again, in milliseconds. It doubles with
// every nack.
const (
	nackFirst = 200
	nackMax   = 30_000
)

// Nack postpones pending messages, or makes dead letters of them. Unless attempt is 0, it changes only
// the messages whose next nack has that number.
func (s *Store) Nack(ns, id string, messages []MessageID, attempt uint32, reason string) Result {
	b := s.currentMailbox(ns, id)
	slots, known := s.pendingAmong(b, messages)
	if !known {
		return s.result(NoMessage)
	}
	r := s.result(OK)
	if slots = s.withoutRepeats(s.sortByOffset(slots), attempt); len(slots) > 0 {
		r.Revision = s.core.NextRevision()
		r.Nacked, r.Dead = len(slots), s.countNacks(b, slots, reason)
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
func (s *Store) countNacks(b *mailbox, slots []uint32, reason string) (died int) {
	s.markMailboxChanged(b)
	var dead []uint32
	for _, slot := range slots {
		s.keepReason(slot, reason)
		if s.at(slot).attempts+1 >= s.maxAttempts() {
			dead = append(dead, slot)
		} else {
			s.postponeMessage(b, slot)
		}
	}
	s.makeDeadLetters(b, dead)
	return len(dead)
}

// maxAttempts is the number of the nack that makes a dead letter.
func (s *Store) maxAttempts() uint32 {
	if core.Planted && s.core.Faults.NackKills {
		return s.limits.MaxAttempts - 1
	}
	return s.limits.MaxAttempts
}

// postponeMessage makes a nacked message due again after its delay.
func (s *Store) postponeMessage(b *mailbox, slot uint32) {
	if s.at(slot).attempts == 0 {
		s.insertInto(&b.nacked, slot)
	}
	s.changeMessage(slot, func(m *message) {
		m.due = core.AddMS(s.core.ClusterMS, nackDelay(m.attempts))
		m.attempts++
		if core.Planted && s.core.Faults.BackoffForgotten {
			m.due = s.core.ClusterMS
		}
	})
	s.notifyReaders(b)
}

// nackDelay returns the delay after a nack, given the number of nacks before it.
func nackDelay(nacks uint32) uint64 { return min(nackMax, uint64(nackFirst)<<min(nacks, 16)) }
