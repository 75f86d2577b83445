package registry

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// A lock has no record. The record of a contender's lease ends with its limit, and a blocked
// slot has a record of KindMeta, whose key is blockedPrefix and the epoch.
const blockedPrefix = "blocked"

func blockedKey(epoch uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(blockedPrefix), epoch)
}

func (b *blockedSlot) record() []byte {
	dst := record.AppendString(record.AppendString([]byte{record.Version}, b.NS), b.ID)
	return record.AppendUvarints(dst, b.epoch, uint64(b.limit), b.until)
}

func (b *blockedSlot) digest() uint64 { return digest.MixString(digest.SeedB, string(b.record())) }

func (m *image) slotBlocked(b *blockedSlot) {
	m.blocked[b.epoch] = b
	m.bytes += len(b.NS) + len(b.ID) + record.Overhead
}

func (m *image) slotFreed(b *blockedSlot) {
	if !b.stored {
		delete(m.blocked, b.epoch)
		return
	}
	m.blocked[b.epoch] = nil
	m.bytes += record.Overhead
}

func (f *flushing) putBlockedSlots() {
	for epoch, b := range f.state.image.blocked {
		var value []byte
		if b != nil && !(planted && f.state.core.Faults.BlockUnsaved) {
			value, b.stored = b.record(), true
		}
		f.Put(record.KindMeta, blockedKey(epoch), value)
	}
}

func (s *State) loadBlockedSlot(key string, r *reader) error {
	b := &blockedSlot{Identity: Identity{r.Text(), r.Text()}, epoch: r.Uvarint(), limit: r.lockLimit(), until: r.Uvarint(), stored: true}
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
	limit := r.Uvarint32()
	if limit == 0 || limit > MaxLockLimit {
		r.Fail()
	}
	return limit
}

// settleLocks rebuilds the queues from the loaded leases.
func (s *State) settleLocks() error {
	loaded := s.replay.contenders
	if s.core.Rules < LockRules && len(loaded)+s.locks.blocked.Len() > 0 {
		return fmt.Errorf("locks at rules level %d: %w", s.core.Rules, ErrInconsistent)
	}
	slices.SortFunc(loaded, func(a, b *contender) int { return cmp.Compare(a.epoch, b.epoch) })
	for _, c := range loaded {
		ns, id, _ := s.Holder(c.epoch)
		c.lock, c.revision = s.locks.find(ns, LockName(id)), s.leases.Live(c.epoch).Revision
		s.addContender(c)
	}
	s.locks.byName.Ascend(func(l *lock) bool {
		l.promote()
		return true
	})
	s.replay.contenders = nil
	return nil
}

// appendLimit appends the end of a lease's record: its limit, if it is a contender.
func (t *lockTable) appendLimit(dst []byte, epoch uint64) []byte {
	if c := t.contenders[epoch]; c != nil {
		dst = binary.AppendUvarint(dst, uint64(c.limit))
	}
	return dst
}
