package registry

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// A lock has no record. The record of a contender's lease ends with its limit, and a blocked
// slot has a record of KindMeta, whose key is blockedPrefix and the epoch.
const blockedPrefix = "blocked"

func blockedKey(epoch uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(blockedPrefix), epoch)
}

func (b *blockedSlot) record() []byte {
	dst := appendString(appendString([]byte{imageVersion}, b.NS), b.ID)
	return appendUvarints(dst, b.epoch, uint64(b.limit), b.until)
}

func (b *blockedSlot) digest() uint64 { return mixString(hashB, string(b.record())) }

func (m *image) slotBlocked(b *blockedSlot) {
	m.blocked[b.epoch] = b
	m.bytes += len(b.NS) + len(b.ID) + recordOverhead
}

func (m *image) slotFreed(b *blockedSlot) {
	if !b.stored {
		delete(m.blocked, b.epoch)
		return
	}
	m.blocked[b.epoch] = nil
	m.bytes += recordOverhead
}

func (f *flushing) putBlockedSlots() {
	for epoch, b := range f.state.image.blocked {
		var record []byte
		if b != nil && !(planted && f.state.faults.BlockUnsaved) {
			record, b.stored = b.record(), true
		}
		f.put(KindMeta, blockedKey(epoch), record)
	}
}

func (s *State) loadBlockedSlot(key string, r *reader) error {
	b := &blockedSlot{Identity: Identity{r.string(), r.string()}, epoch: r.uvarint(), limit: r.lockLimit(), until: r.uvarint(), stored: true}
	if err := r.err(); err != nil {
		return err
	}
	if key != string(blockedKey(b.epoch)) || s.locks.blocked.Has(b) {
		return ErrInconsistent
	}
	s.addBlockedSlot(b)
	return nil
}

func (r *reader) lockLimit() uint32 {
	limit := r.uvarint32()
	if limit == 0 || limit > MaxLockLimit {
		r.fail()
	}
	return limit
}

// settleLocks rebuilds the queues from the loaded leases.
func (s *State) settleLocks() error {
	loaded := s.replay.contenders
	if s.rules < LockRules && len(loaded)+s.locks.blocked.Len() > 0 {
		return fmt.Errorf("locks at rules level %d: %w", s.rules, ErrInconsistent)
	}
	slices.SortFunc(loaded, func(a, b *contender) int { return cmp.Compare(a.epoch, b.epoch) })
	for _, c := range loaded {
		ns, id, _ := s.Holder(c.epoch)
		c.lock = s.locks.find(ns, LockName(id))
		s.addContender(c)
	}
	s.locks.byName.Ascend(func(l *lock) bool {
		l.promote()
		return true
	})
	s.replay.contenders = nil
	return nil
}
