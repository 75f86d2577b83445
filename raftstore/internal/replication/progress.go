package replication

import (
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// position is the index and the term of an entry.
type position struct{ index, term uint64 }

// Progress wakes the goroutines that hold back a heartbeat until there is news
// for the follower. The zero value is ready to use.
type Progress struct {
	mu        sync.Mutex
	next      notify.Signal
	committed position      // the last entry that the state machine was given
	thrifty   bool          // see SetThrifty
	needed    notify.Signal // ends pauseIfSurplus
	hurried   time.Time     // of the last call of Hurry
}

// nextChange returns a channel that the next Notify closes.
func (n *Progress) nextChange() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.next.Next()
}

// Notify wakes all waiting goroutines. It runs for every batch of entries, so it does
// nothing if none waits.
func (n *Progress) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.next.Broadcast()
}

// NoteCommitted records that the state machine has been given an entry, and wakes the waiting goroutines.
func (n *Progress) NoteCommitted(index, term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.committed = position{index, term}
	n.next.Broadcast()
}

func (n *Progress) lastCommitted() position {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.committed
}

// Hurry makes an idle leader repeat its requests more often for a while.
func (n *Progress) Hurry() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hurried = time.Now()
}

// untilRepeat returns how long a request with nothing new may wait.
func (n *Progress) untilRepeat() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.hurried) < hurryFor {
		return repeatAfter
	}
	return backoff.UntilTick(time.Now(), idleRepeat)
}
