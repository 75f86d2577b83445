package leader

import (
	"sync/atomic"
	"time"
)

// Terms tells other goroutines whether a node leads. Only its Loop changes them. The zero value
// is that of a follower.
type Terms struct {
	leading atomic.Uint64
	serving atomic.Uint64

	since, proposed atomic.Pointer[time.Time] // set before serving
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
