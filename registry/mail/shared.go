package mail

import (
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// sharing lets the copies of a message use the body of their original. Bodies are in the persisted
// state only, so the state machine cannot copy them. The large maps hold no pointers, which spares
// the garbage collector.
type sharing struct {
	sources  column[BodyKey]    // by slot: the body of a copy that is pending or a dead letter
	receipts map[uint32]receipt // by slot: of originals and their tombstones
	shares   map[BodyKey]share  // not persisted: a load counts the references
	waiting  map[string]int     // by namespace: originals that have not ended
	homes    map[uint64]string  // by number: the ids of the mailboxes of owners and services
	steps    int                // copySteps, unless LimitCatchUp has replaced it

	copies        int    // the sum of mailbox.copies
	originals     int    // the sum of waiting
	repeatedBytes uint64 // the part of mailroom.bodies that counts a shared body again
}

// share is a body that an original and its copies use.
type share struct {
	refs     uint32 // pending messages and dead letters
	original uint32 // slot + 1 of the original, 0 once it has ended
}

// receipt is the first result of a Deliver, for its retries.
type receipt struct {
	Fanout
	revision uint64
	sender   uint64 // hash of Body.From; 0 if that is empty
}

func (h *sharing) init() {
	h.receipts = make(map[uint32]receipt)
	h.shares = make(map[BodyKey]share)
	h.waiting = make(map[string]int)
	h.homes = make(map[uint64]string)
	h.steps = copySteps
}

// noteHome adds the mailbox of an owner or a service to homes. It ignores other mailboxes.
func (h *sharing) noteHome(b *mailbox) {
	if b.isInternal() {
		h.homes[b.number] = b.ID
	}
}

// contentKey returns the key of a message's body. It differs from bodyKey for a copy.
func (r *mailroom) contentKey(slot uint32) BodyKey {
	if r.at(slot).marks&copied != 0 {
		return r.sources.get(slot)
	}
	return r.bodyKey(slot)
}

// retainBody counts the reference of an original or a copy to its body. It ignores other messages.
func (r *mailroom) retainBody(slot uint32) {
	m := r.at(slot)
	if m.marks&(copied|original) == 0 {
		return
	}

	key := r.contentKey(slot)
	h := r.shares[key]
	if h.refs > 0 {
		r.repeatedBytes += uint64(m.size)
	}

	h.refs++
	if m.marks&original != 0 {
		h.original = slot + 1
		r.originals++
		r.waiting[r.boxes[m.box].NS]++
	} else {
		r.boxes[m.box].copies++
		r.copies++
	}
	r.shares[key] = h
}

// releaseBody deletes the body of a message that ends, unless other messages share it.
func (s *Store) releaseBody(slot uint32) {
	r := &s.mailroom
	m := r.at(slot)
	key := r.contentKey(slot)
	if m.marks&(copied|original) == 0 {
		s.unflushed.dropBody(key, m.marks&stored != 0)
		return
	}

	h := r.shares[key]
	if h.refs > 1 {
		r.repeatedBytes -= uint64(m.size)
	}

	if m.marks&original != 0 {
		h.original = 0
		r.originals--
		ns := r.boxes[m.box].NS
		r.waiting[ns]--
		if r.waiting[ns] == 0 {
			delete(r.waiting, ns)
		}
	} else { // the tombstone of a copy is like any other
		r.boxes[m.box].copies--
		r.copies--
		s.changeMessage(slot, func(m *message) { m.marks &^= copied })
		r.sources.set(slot, BodyKey{})
	}

	h.refs--
	if h.refs > 0 {
		r.shares[key] = h
		return
	}
	delete(r.shares, key)
	s.unflushed.dropBody(key, true)
}

// addCopy puts a copy of an original at the end of a mailbox. It expires with the original.
func (s *Store) addCopy(b *mailbox, of uint32) {
	from := s.at(of)
	slot := s.takeSlot()
	*s.at(slot) = message{
		id:    from.id,
		size:  from.size,
		ttl:   from.ttl,
		marks: copied | from.marks&(strict|personal),
	}

	s.sources.set(slot, s.bodyKey(of))
	s.insertMessage(b, slot, from.until, s.senders.of(of))
}

// minBatchedCopies is the lowest number of pending copies whose acks are worth batching.
const minBatchedCopies = 50

// SharesOnlyMessage reports whether a mailbox has exactly one pending message, which is not a barrier,
// and which many other mailboxes have too.
func (s *Store) SharesOnlyMessage(ns, id string) bool {
	b := s.mailbox(ns, id)
	if b == nil || len(b.pending) != 1 || len(b.barriers) != 0 {
		return false
	}
	return s.shares[s.contentKey(b.pending[0])].refs >= minBatchedCopies
}

// waitingOriginals returns the pending originals of the copies among some messages.
func (r *mailroom) waitingOriginals(slots []uint32) (originals []uint32) {
	for _, slot := range slots {
		if r.at(slot).marks&copied == 0 {
			continue
		}
		if at := r.shares[r.sources.get(slot)].original; at != 0 && r.at(at-1).state == MessagePending {
			originals = append(originals, at-1)
		}
	}
	return originals
}

// endOriginal acknowledges a pending original. Its copies stay.
func (s *Store) endOriginal(slot uint32) {
	s.core.NextRevision()
	s.endAcked(s.boxes[s.at(slot).box], []uint32{slot})
}

// appendSharing appends the extra fields in the record of a copy or an original.
func (r *mailroom) appendSharing(dst []byte, slot uint32) []byte {
	marks := r.at(slot).marks
	switch {
	case marks&copied != 0:
		key := r.sources.get(slot)
		return append(dst, key[:]...)
	case marks&original != 0:
		t := r.receipts[slot]
		dst = t.Append(dst)
		return record.AppendUvarints(dst, t.revision, t.sender)
	}
	return dst
}

// loadSharing reads what appendSharing has appended.
func (r *mailroom) loadSharing(in *record.Reader, slot uint32) {
	marks := r.at(slot).marks
	switch {
	case marks&copied != 0:
		r.sources.set(slot, read16(in))
	case marks&original != 0:
		r.receipts[slot] = receipt{
			Fanout:   ReadFanout(in),
			revision: in.Uvarint(),
			sender:   in.Uvarint(),
		}
	}
}

// digestSharing adds the same fields to the hash of a message.
func (r *mailroom) digestSharing(h uint64, slot uint32) uint64 {
	marks := r.at(slot).marks
	switch {
	case marks&copied != 0:
		key := r.sources.get(slot)
		h = digest.Mix(h, key.number())
		h = digest.Mix(h, key.offset())
	case marks&original != 0:
		t := r.receipts[slot]
		h = digest.Mix(h, uint64(t.Recipients)<<32|uint64(t.Skipped))
		h = digest.Mix(h, t.revision)
		h = digest.Mix(h, t.sender)
	}
	return h
}
