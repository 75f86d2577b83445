package mail

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// Ack ends the pending messages of a mailbox up to an offset, and those with the given ids.
func (s *Store) Ack(ns, id string, upTo uint64, messages []MessageID) Result {
	b := s.currentMailbox(ns, id)
	if upTo > s.lastOffset(b) {
		return s.result(core.BeyondEnd)
	}

	slots, known := s.pendingAmong(b, messages)
	if !known {
		return s.result(core.NoMessage)
	}
	if b == nil {
		return s.result(core.OK)
	}

	slots = s.sortByOffset(append(slots, s.readUpTo(b, upTo)...))
	if len(slots) > 0 {
		originals := s.waitingOriginals(slots)
		s.core.NextRevision()
		s.endAcked(b, slots)
		for _, slot := range originals {
			s.endOriginal(slot)
		}
		s.topUp(b)
	}
	return Result{Revision: s.core.Revision, Effect: Effect{Acked: len(slots), Pending: len(b.pending)}}
}

// readUpTo returns the pending messages that an Ack up to an offset ends. These do not
// include nacked messages that await their redelivery, except at rules level 0.
func (s *Store) readUpTo(b *mailbox, offset uint64) []uint32 {
	slots := b.pending[:s.indexAfter(b.pending, offset)]
	if s.core.Rules < core.SpareNackedRules || len(b.nacked) == 0 {
		return slots
	}
	return slices.DeleteFunc(slices.Clone(slots), func(slot uint32) bool { return s.at(slot).awaitsRedelivery() })
}

// lastOffset returns the last offset that a mailbox has assigned. If there is no mailbox (nil),
// it returns the floor, which no offset of a forgotten mailbox exceeds.
func (r *Reader) lastOffset(b *mailbox) uint64 {
	if b == nil {
		return r.floor
	}
	return b.last
}

// pendingAmong returns the slots of the pending messages among ids. known is false if ids is not
// empty and the mailbox knows none of them.
func (s *Store) pendingAmong(b *mailbox, ids []MessageID) (pending []uint32, known bool) {
	if b == nil {
		return nil, len(ids) == 0
	}

	known = len(ids) == 0
	for _, id := range ids {
		slot, ok := s.find(b, id)
		known = known || ok
		if ok && s.at(slot).state == MessagePending {
			pending = append(pending, slot)
		}
	}
	return pending, known
}

// sortByOffset sorts slots of one mailbox by offset and removes duplicates.
func (r *mailroom) sortByOffset(slots []uint32) []uint32 {
	byOffset := func(a, b uint32) int { return cmp.Compare(r.at(a).offset, r.at(b).offset) }
	if !slices.IsSortedFunc(slots, byOffset) {
		slices.SortFunc(slots, byOffset)
	}
	return slices.Compact(slots)
}

// endAcked turns pending messages into tombstones.
func (s *Store) endAcked(b *mailbox, slots []uint32) {
	s.markMailboxChanged(b)
	s.unlistMessages(b, slots...)
	for _, slot := range slots {
		s.makeTombstone(b, slot, MessageAcked)
	}
}
