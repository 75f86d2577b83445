// Package logqueue decouples a log from its destination. A full pipe, a stopped terminal or
// a hung file system then costs log records, and never blocks the code that logs.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// Capacity is how many bytes of records a Queue holds. Further records are dropped.
const Capacity = 1 << 20

// Queue is a writer that never blocks. It passes each record to the destination in one
// write, in order, from a goroutine that runs only while records are queued.
type Queue struct {
	// OnResume, if set before the first Write, is called when the destination has caught up
	// after records were dropped. It may write to the queue.
	OnResume func(dropped uint64)

	destination io.Writer

	mu       sync.Mutex // guards the fields below
	records  [][]byte
	size     int           // bytes in records and in the write under way
	drained  chan struct{} // closed when the goroutine ends; nil while none runs
	dropped  uint64
	reported uint64 // the part of dropped that OnResume was told
}

// New returns an empty queue in front of destination.
func New(destination io.Writer) *Queue { return &Queue{destination: destination} }

// Write queues one record, or drops it if the queue is full. It never fails.
func (q *Queue) Write(record []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size+len(record) > Capacity {
		q.dropped++
		return len(record), nil
	}
	q.records = append(q.records, bytes.Clone(record))
	q.size += len(record)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
	return len(record), nil
}

func (q *Queue) drain() {
	for record, ok := q.nextRecord(); ok; record, ok = q.nextRecord() {
		_, err := q.destination.Write(record)
		if dropped := q.finishWrite(len(record), err); dropped > 0 && q.OnResume != nil {
			q.OnResume(dropped)
		}
	}
}

// nextRecord takes the oldest record. If there is none, the goroutine must end.
func (q *Queue) nextRecord() (record []byte, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.records) == 0 {
		close(q.drained)
		q.records, q.drained = nil, nil
		return nil, false
	}
	record, q.records[0] = q.records[0], nil
	q.records = q.records[1:]
	return record, true
}

// finishWrite accounts for a write, and returns how many drops are due to be reported.
func (q *Queue) finishWrite(size int, err error) (unreported uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.size -= size
	if err != nil {
		q.dropped++
	} else if q.size == 0 {
		unreported, q.reported = q.dropped-q.reported, q.dropped
	}
	return unreported
}

// Dropped returns how many records found the queue full or were refused by the destination.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Idle reports whether no record is waiting for the destination.
func (q *Queue) Idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.size == 0
}

// Flush waits until the queue is empty and its goroutine has ended, at most for timeout. A
// write that hangs cannot be canceled, so its goroutine may last as long as the process.
func (q *Queue) Flush(timeout time.Duration) {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(timeout):
	}
}
