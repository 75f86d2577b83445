package raftstore

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/record"
)

// capture holds the changes up to one index, as the registry's Flush returned them.
type capture struct {
	index   uint64
	records []change
	size    int  // bytes of keys and values
	isPart  bool // see machine.parts
	// renewals are the packed renewals at the same index; nil if none were captured.
	renewals []byte
	reader   *imageReader // reads the file as of this capture; may be nil

	sortOnce sync.Once
	sorted   []*change // see latest
}

// change is the new value of one record, or its deletion.
type change struct {
	kind       record.Kind
	position   uint32 // in its capture
	key, value []byte // a nil value deletes the record
}

// addChange adds one record; the registry's Flush calls it.
func (c *capture) addChange(kind record.Kind, key, value []byte) {
	n := len(c.records)
	if n == cap(c.records) {
		c.records = slices.Grow(c.records, n) // append grows a long slice by only a quarter
	}
	c.records = append(c.records, change{kind, uint32(n), key, value})
	c.size += len(key) + len(value)
}

// latest returns the newest change of each record, sorted by kind and key. The first caller
// sorts them, so that the lock of the replica is not held meanwhile.
func (c *capture) latest() []*change {
	c.sortOnce.Do(func() {
		all := make([]*change, len(c.records))
		for i := range c.records {
			all[i] = &c.records[i]
		}
		slices.SortFunc(all, func(a, b *change) int { return cmp.Or(a.compare(b), cmp.Compare(b.position, a.position)) })
		c.sorted = slices.CompactFunc(all, func(a, b *change) bool { return a.compare(b) == 0 })
	})
	return c.sorted
}

// latestChanges is capture.latest for one or more captures, the oldest first.
func latestChanges(batch []*capture) []*change {
	if len(batch) == 1 {
		return batch[0].latest()
	}
	older, newer := latestChanges(batch[:len(batch)/2]), latestChanges(batch[len(batch)/2:])
	all := make([]*change, 0, len(older)+len(newer))
	for len(older) > 0 && len(newer) > 0 {
		switch order := older[0].compare(newer[0]); {
		case order < 0:
			all, older = append(all, older[0]), older[1:]
		case order > 0:
			all, newer = append(all, newer[0]), newer[1:]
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

var errReplaced = errors.New("a snapshot or a restore has replaced the state; try again")

// captureQueue holds the captures that are not on disk yet, including the ones that are
// being written.
type captureQueue struct {
	mu      sync.Mutex
	list    []*capture
	writing int // how many of the oldest captures are being written
	bytes   int // bytes of the captures that are not being written
}

func (q *captureQueue) push(captures ...*capture) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list = append(q.list, captures...)
	for _, c := range captures {
		q.bytes += c.size
	}
}

// takeBatch returns the oldest captures for writing; see batchLen. The caller holds the image's
// writeLock, and must call finishBatch afterwards.
func (q *captureQueue) takeBatch(maxPlaces int) []*capture {
	q.mu.Lock()
	list := q.list // its elements never change
	q.mu.Unlock()
	n := batchLen(list, maxPlaces)

	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range list[:n] {
		q.bytes -= c.size
	}
	q.writing = n
	return list[:n:n]
}

// finishBatch removes the captures of the batch. If writing failed, they stay for the
// next batch.
func (q *captureQueue) finishBatch(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		q.list = slices.Clone(q.list[q.writing:]) // a part of the array would keep the written captures alive
	} else {
		for _, c := range q.list[:q.writing] {
			q.bytes += c.size
		}
	}
	q.writing = 0
}

// findRecord looks for a record in the queue, in the newest capture first. known says
// whether any capture has it; value is nil if that capture deletes it.
func (q *captureQueue) findRecord(kind record.Kind, key registry.BodyKey) (value []byte, known bool) {
	q.mu.Lock()
	list := q.list // its elements never change
	q.mu.Unlock()
	wanted := &change{kind: kind, key: key[:]}
	for _, c := range slices.Backward(list) {
		changes := c.latest()
		if i, found := slices.BinarySearchFunc(changes, wanted, (*change).compare); found {
			return changes[i].value, true
		}
	}
	return nil, false
}

// size returns how many bytes wait to be written.
func (q *captureQueue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// sizeOfParts is size for only the parts of history.
func (q *captureQueue) sizeOfParts() (bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range q.list[min(q.writing, len(q.list)):] {
		if c.isPart {
			bytes += c.size
		}
	}
	return bytes
}

// unwritten returns the bytes of all captures, including those that are being written.
func (q *captureQueue) unwritten() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	bytes := q.bytes
	for _, c := range q.list[:min(q.writing, len(q.list))] {
		bytes += c.size
	}
	return uint64(bytes)
}

// clear removes all captures, because the state that they belong to was replaced.
func (q *captureQueue) clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range q.list {
		if c.reader != nil {
			c.reader.setError(errReplaced)
		}
	}
	q.list, q.bytes = nil, 0
}
