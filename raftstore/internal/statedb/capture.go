package statedb

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/registry/record"
)

// Capture holds the changes up to one index, as the registry's Flush returned them. It must not
// change after DB.Enqueue.
type Capture struct {
	Index uint64
	// IsPart marks a part of a long history. It is consistent only together with the next capture
	// that is no part, so one transaction writes both.
	IsPart bool
	// Renewals are the packed renewals at Index; nil if none were captured.
	Renewals []byte
	// Snapshot reads the file as of this capture; may be nil.
	Snapshot *Snapshot

	records []change
	size    int // see Size

	sortOnce sync.Once
	sorted   []*change // see latest
}

// Size returns the bytes of all keys and values.
func (c *Capture) Size() int { return c.size }

// change is the new value of one record, or its deletion.
type change struct {
	kind       record.Kind
	position   uint32 // in its capture
	key, value []byte // a nil value deletes the record
}

// Add adds the new value of a record, or its deletion if value is nil. The registry's Flush calls it.
func (c *Capture) Add(kind record.Kind, key, value []byte) {
	n := len(c.records)
	if n == cap(c.records) {
		c.records = slices.Grow(c.records, n) // append grows a long slice by only a quarter
	}
	c.records = append(c.records, change{kind: kind, position: uint32(n), key: key, value: value})
	c.size += len(key) + len(value)
}

// latest returns the newest change of each record, sorted by kind and key. The first caller
// sorts them, so that the lock of the replica is not held meanwhile.
func (c *Capture) latest() []*change {
	c.sortOnce.Do(func() {
		all := make([]*change, len(c.records))
		for i := range c.records {
			all[i] = &c.records[i]
		}

		// The newest change of a record comes first, so it is the one that stays.
		slices.SortFunc(all, func(a, b *change) int {
			return cmp.Or(a.compare(b), cmp.Compare(b.position, a.position))
		})
		c.sorted = slices.CompactFunc(all, func(a, b *change) bool { return a.compare(b) == 0 })
	})
	return c.sorted
}

// latestChanges is Capture.latest for one or more captures, the oldest first.
func latestChanges(batch []*Capture) []*change {
	if len(batch) == 1 {
		return batch[0].latest()
	}

	older := latestChanges(batch[:len(batch)/2])
	newer := latestChanges(batch[len(batch)/2:])
	all := make([]*change, 0, len(older)+len(newer))
	for len(older) > 0 && len(newer) > 0 {
		switch order := older[0].compare(newer[0]); {
		case order < 0:
			all = append(all, older[0])
			older = older[1:]
		case order > 0:
			all = append(all, newer[0])
			newer = newer[1:]
		default:
			older = older[1:]
		}
	}
	return append(append(all, older...), newer...)
}

func (r *change) compare(o *change) int {
	if r.kind != o.kind {
		return cmp.Compare(r.kind, o.kind)
	}
	return bytes.Compare(r.key, o.key)
}
