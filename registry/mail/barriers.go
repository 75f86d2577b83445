package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// A barrier is a pending message that hides the later messages of its mailbox from readers. A strict
// message is one from the start, and an ordered message from its first nack. For an owner, two more
// rules keep a device from getting such a message after a later one:
//
//   - A device that had no space for it gets no later message of the owner before it.
//   - Once a copy is dead or expired, later messages pass it, so its original stops waiting for new devices.

func (m *message) isBarrier() bool { return m.marks&(strict|blocking) != 0 }

// lastReadable returns the highest offset that readers may see.
func (r *mailroom) lastReadable(b *mailbox) uint64 {
	if len(b.barriers) == 0 {
		return b.last
	}
	return r.at(b.barriers[0]).offset
}

// isBlocked reports whether a failed message holds back the later messages of a mailbox.
func (r *mailroom) isBlocked(b *mailbox) bool {
	return len(b.barriers) > 0 && r.at(b.barriers[0]).marks&blocking != 0
}

// isHeldBack reports whether a pending message waits behind a failed one, or has done so.
func (r *mailroom) isHeldBack(slot uint32) bool {
	m := r.at(slot)
	b := r.boxes[m.box]
	return m.offset <= b.heldUpTo || r.isBlocked(b) && m.offset > r.lastReadable(b)
}

// setBlocking sets whether a failed message holds back the later ones.
func (s *Store) setBlocking(b *mailbox, slot uint32, blocks bool) {
	m := s.at(slot)
	if blocks == (m.marks&blocking != 0) {
		return
	}

	if m.isBarrier() {
		s.unlistBarriers(b, sequence{slot})
	}
	s.changeMessage(slot, func(m *message) { m.marks ^= blocking })
	if m.isBarrier() {
		s.insertInto(&b.barriers, slot)
	}
}

// holdUpTo raises mailbox.heldUpTo.
func (s *Store) holdUpTo(b *mailbox, offset uint64) {
	if offset > b.heldUpTo {
		s.changeMailbox(b, func(b *mailbox) { b.heldUpTo = offset })
	}
}

// unlistBarriers removes the barriers among some pending messages from b.barriers, and notifies the
// readers that may have waited behind them.
func (s *Store) unlistBarriers(b *mailbox, slots []uint32) {
	if len(b.barriers) == 0 {
		return
	}

	ended := slices.DeleteFunc(slices.Clone(slots), func(slot uint32) bool { return !s.at(slot).isBarrier() })
	if slices.ContainsFunc(ended, func(slot uint32) bool { return s.at(slot).marks&blocking != 0 }) {
		s.holdUpTo(b, b.last)
	}

	s.removeFrom(&b.barriers, ended...)
	if len(ended) > 0 && len(b.pending) > 0 {
		s.notifyReaders(b)
	}
}

// lacksEarlier reports whether a device has yet to receive a message that no later one may pass. home is the
// mailbox of its owner, and may be nil. Devices get these messages in order, so the last one decides.
func (s *Store) lacksEarlier(device uint32, home *mailbox) bool {
	if home == nil {
		return false
	}

	inOrder := home.barriers
	if s.core.Rules >= core.ReliableMailRules && !s.leases.IsPersonal(device) {
		inOrder = home.pending
	}
	return !s.knowsLast(s.mailboxOf(device), inOrder)
}

// knowsLast reports whether q is empty, or a mailbox knows its last message. The mailbox may be nil.
func (r *mailroom) knowsLast(b *mailbox, q sequence) bool {
	return len(q) == 0 || r.knows(b, r.at(q[len(q)-1]).id)
}

// noteFailure is called for a message that is about to be dead or expired. If it is a strict or retained
// copy, its original expires at the end of the entry, because the caller may be iterating over originals.
func (s *Store) noteFailure(slot uint32) {
	if marks := s.at(slot).marks; marks&copied != 0 && marks&(strict|retained) != 0 {
		s.entry.failed = append(s.entry.failed, s.sources.get(slot))
	}
}

// expireFailedOriginals expires the pending originals of the copies that noteFailure has recorded.
func (s *Store) expireFailedOriginals() {
	for _, key := range s.entry.failed {
		if at := s.shares[key].original; at != 0 {
			s.expireMessage(at - 1)
		}
	}
	s.entry.failed = nil
}
