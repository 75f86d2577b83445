package statedb

import (
	"slices"
	"sync"

	"github.com/rollcall/rollcall/registry/record"
)

// captureQueue holds the captures that are not on disk yet, including the ones that are
// being written.
type captureQueue struct {
	mu      sync.Mutex
	list    []*Capture
	writing int // how many of the oldest captures are being written
	bytes   int // bytes of the captures that are not being written
}

func (q *captureQueue) push(captures ...*Capture) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list = append(q.list, captures...)
	for _, c := range captures {
		q.bytes += c.size
	}
}

// takeBatch returns the oldest captures for writing; see batchLen. The caller holds
// DB.writeLock, and must call finishBatch afterwards.
func (q *captureQueue) takeBatch(maxPlaces int) []*Capture {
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
func (q *captureQueue) findRecord(kind record.Kind, key []byte) (value []byte, known bool) {
	q.mu.Lock()
	list := q.list // its elements never change
	q.mu.Unlock()

	wanted := &change{kind: kind, key: key}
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
		if c.IsPart {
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
		if c.Snapshot != nil {
			c.Snapshot.reader.setError(ErrReplaced)
		}
	}
	q.list = nil
	q.bytes = 0
}
