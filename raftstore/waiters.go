package raftstore

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/minheap"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// maxWaiters bounds how many callers may wait for the same kind of number at once.
const maxWaiters = 1 << 16

// ErrTooMany is returned by AwaitIndex and AwaitRevision when maxWaiters callers wait
// already.
var ErrTooMany = errors.New("too many requests are waiting for this replica")

// waiters holds the callers that wait until a growing number, an index or a revision,
// has reached their target.
type waiters struct {
	mu    sync.Mutex
	heap  minheap.Heap[*waiter]
	added notify.Signal
}

// waiter is one waiting caller.
type waiter struct {
	target    uint64
	woken     chan struct{}
	heapIndex int // position in the heap; -1 after it was removed
}

// add registers a waiter. The caller must read the number again afterwards, because it
// may have reached the target in between.
func (w *waiters) add(target uint64) (*waiter, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.heap) >= maxWaiters {
		return nil, ErrTooMany
	}
	one := &waiter{target: target, woken: make(chan struct{})}
	heap.Push(&w.heap, one)
	w.added.Broadcast()
	return one, nil
}

// awaitAny waits until there is a waiter, or has been one. It returns false if ctx ends first.
func (w *waiters) awaitAny(ctx context.Context) bool {
	w.mu.Lock()
	if len(w.heap) > 0 {
		w.mu.Unlock()
		return true
	}
	added := w.added.Next()
	w.mu.Unlock()
	select {
	case <-added:
		return true
	case <-ctx.Done():
		return false
	}
}

func (w *waiters) remove(one *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if one.heapIndex >= 0 {
		heap.Remove(&w.heap, one.heapIndex)
	}
}

// wake releases all waiters whose target is at most reached.
func (w *waiters) wake(reached uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.heap) > 0 && w.heap[0].target <= reached {
		close(heap.Pop(&w.heap).(*waiter).woken)
	}
}

// wait blocks until now() has reached target, ctx ends or stop is closed.
func (w *waiters) wait(ctx context.Context, stop <-chan struct{}, target uint64, now func() uint64) error {
	if now() >= target {
		return nil
	}
	one, err := w.add(target)
	if err != nil {
		return err
	}
	defer w.remove(one)
	if now() >= target {
		return nil
	}
	select {
	case <-one.woken:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait until this replica reaches %d, now it is at %d: %w", target, now(), context.Cause(ctx))
	case <-stop:
		return ErrClosed
	}
}

// Before puts the lowest target first.
func (w *waiter) Before(other *waiter) bool { return w.target < other.target }

// SetIndex implements minheap.Element.
func (w *waiter) SetIndex(i int) { w.heapIndex = i }
