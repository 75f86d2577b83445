package clientsdk

import (
	"cmp"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// lockLines has the waiters of one client, for each lock in the order of their epochs.
//
// Every waiter has a lease, and so its place in the cluster's queue. But a lock passes on in the order of
// the epochs, so a waiter need not poll for its turn while enough of the client's own are ahead of it.
// That saves a connection for each.
type lockLines struct {
	mu    sync.Mutex
	byKey map[string][]*linedWaiter
}

type linedWaiter struct {
	epoch uint64
	front chan struct{} // closed when the waiter is to poll
}

// join adds a waiter until leave is called. front is closed when at most limit others are ahead of it.
// That is one more than can get the lock at once, so the next poll is at the node before a quick holder
// releases the lock.
func (q *lockLines) join(key string, epoch uint64, limit int) (front <-chan struct{}, leave func()) {
	w := &linedWaiter{epoch: epoch, front: make(chan struct{})}
	pollers := max(limit, 1) + 1

	q.change(key, pollers, func(line []*linedWaiter) []*linedWaiter {
		i, _ := slices.BinarySearchFunc(line, epoch, func(o *linedWaiter, epoch uint64) int { return cmp.Compare(o.epoch, epoch) })
		return slices.Insert(line, i, w)
	})
	return w.front, func() {
		q.change(key, pollers, func(line []*linedWaiter) []*linedWaiter {
			i := slices.Index(line, w)
			return slices.Delete(line, i, i+1)
		})
	}
}

// change edits the line of a lock, and then lets its first waiters poll.
func (q *lockLines) change(key string, pollers int, edit func([]*linedWaiter) []*linedWaiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	line := edit(q.byKey[key])
	if len(line) == 0 {
		delete(q.byKey, key)
		return
	}
	if q.byKey == nil {
		q.byKey = map[string][]*linedWaiter{}
	}
	q.byKey[key] = line

	for _, w := range line[:min(pollers, len(line))] {
		if !notify.Closed(w.front) {
			close(w.front)
		}
	}
}
