package lock

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// A lock has no record. The record of a contender's lease ends with its limit, and a blocked
// slot has a record of KindMeta, whose key is blockedPrefix and the epoch.
const blockedPrefix = "blocked"

func blockedKey(epoch uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(blockedPrefix), epoch)
}

func (b *BlockedSlot) record() []byte {
	dst := []byte{record.Version}
	dst = record.AppendString(dst, b.NS)
	dst = record.AppendString(dst, b.ID)
	return record.AppendUvarints(dst, b.Epoch, uint64(b.limit), b.Until)
}

func (b *BlockedSlot) digest() uint64 { return digest.MixString(digest.SeedB, string(b.record())) }

func (t *Table) noteBlocked(b *BlockedSlot) {
	t.unflushed[b.Epoch] = b
	t.unflushedBytes += len(b.NS) + len(b.ID) + record.Overhead
}

func (t *Table) noteFreed(b *BlockedSlot) {
	if !b.stored {
		delete(t.unflushed, b.Epoch)
		return
	}
	t.unflushed[b.Epoch] = nil
	t.unflushedBytes += record.Overhead
}

// FlushSize returns about how many bytes Flush would write.
func (t *Table) FlushSize() int { return t.unflushedBytes }

// Flush writes the blocked slots that changed since the last Flush.
func (t *Table) Flush(w *record.Writer) {
	for epoch, b := range t.unflushed {
		var value []byte
		if b != nil {
			value = b.record()
			b.stored = true
		}
		w.Put(record.KindMeta, blockedKey(epoch), value)
	}

	t.unflushed = make(map[uint64]*BlockedSlot)
	t.unflushedBytes = 0
}

// AppendContender appends the end of a lease's record: the fields of its contender, if it is one.
func (t *Table) AppendContender(dst []byte, epoch uint64) []byte {
	if c := t.contenders[epoch]; c != nil {
		dst = binary.AppendUvarint(dst, uint64(c.limit))
	}
	return dst
}

// readLimit reads the limit of a contender or a blocked slot.
func readLimit(r *record.Reader) uint32 {
	limit := r.Uvarint32()
	if limit == 0 || limit > MaxLimit {
		r.Fail()
	}
	return limit
}

// LoadContender reads what AppendContender has appended to the record of a lease.
func (t *Table) LoadContender(epoch uint64, r *record.Reader) {
	if r.Len() > 0 {
		t.loaded = append(t.loaded, &Contender{Epoch: epoch, limit: readLimit(r)})
	}
}

// Load adds a record of KindMeta, or returns false if it is not a blocked slot's. r is past the version byte.
func (t *Table) Load(key string, r record.Reader) (bool, error) {
	if !strings.HasPrefix(key, blockedPrefix) {
		return false, nil
	}

	b := &BlockedSlot{stored: true}
	b.NS = r.Text()
	b.ID = r.Text()
	b.Epoch = r.Uvarint()
	b.limit = readLimit(&r)
	b.Until = r.Uvarint()
	if err := r.Err(); err != nil {
		return true, err
	}

	if key != string(blockedKey(b.Epoch)) || t.blocked.Has(b) {
		return true, record.ErrInconsistent
	}
	t.block(b)
	return true, nil
}

// Loaded ends a load: it rebuilds the queues, and calls mark with the epoch of each contender.
// Call it after lease.Table.Loaded.
func (t *Table) Loaded(mark func(epoch uint64)) error {
	if t.core.Rules < core.LockRules && len(t.loaded)+t.blocked.Len() > 0 {
		return fmt.Errorf("locks at rules level %d: %w", t.core.Rules, record.ErrInconsistent)
	}

	slices.SortFunc(t.loaded, func(a, b *Contender) int { return cmp.Compare(a.Epoch, b.Epoch) })
	for _, c := range t.loaded {
		name := t.lockOf(t.leases.Live(c.Epoch))
		c.lock = t.Find(name.NS, name.ID)
		mark(c.Epoch)
		t.enqueue(c)
	}

	t.byName.Ascend(func(l *Lock) bool {
		l.promote()
		return true
	})
	t.loaded = nil
	return nil
}
