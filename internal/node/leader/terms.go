package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// Terms tells other goroutines whether a node leads. Only its Loop changes them. The zero value
// is that of a follower.
type Terms struct {
	leading atomic.Uint64
	serving atomic.Uint64

	since, proposed atomic.Pointer[time.Time] // set before serving

	mu    sync.Mutex // guards began
	began notify.Signal
}

// beginServing sets the term in which the node serves.
func (t *Terms) beginServing(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.serving.Store(term)
	t.began.Broadcast()
}

// AwaitServing returns when the node serves, or when ctx ends.
func (t *Terms) AwaitServing(ctx context.Context) {
	t.mu.Lock()
	isServing, began := t.Serving() != 0, t.began.Next()
	t.mu.Unlock()
	if isServing {
		return
	}

	select {
	case <-began:
	case <-ctx.Done():
	}
}

// Leading returns the term in which the node is Raft leader, or 0.
func (t *Terms) Leading() uint64 { return t.leading.Load() }

// Serving returns the term in which the node takes writes and expires leases, or 0.
func (t *Terms) Serving() uint64 { return t.serving.Load() }

// ServedFor returns the time since the node last began to serve. It must have served.
func (t *Terms) ServedFor() time.Duration { return time.Since(*t.since.Load()) }

// Confirmed returns when the node proposed the entry with which it last began to serve. A quorum
// has followed it since. It must have served.
func (t *Terms) Confirmed() time.Time { return *t.proposed.Load() }
