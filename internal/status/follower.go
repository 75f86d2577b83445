package status

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

// followEvery is how often a follower catches up without a request. The event log outlasts that at any rate of changes,
// unless an operator has made it tiny.
const followEvery = time.Second

// Follower keeps the states of a replica's things up to date. It is safe for concurrent use.
type Follower struct {
	view      ledger.View
	incidents func() *ledger.Snapshot

	countsAfter atomic.Uint64 // see StartCounting

	mu     sync.Mutex // guards replay, and is held while it catches up
	replay *replay    // nil before the first snapshot
}

// NewFollower returns a follower that has read nothing yet. It works without Run, but a request may then have to wait
// until it has read the whole replica.
func NewFollower(view ledger.View, incidents func() *ledger.Snapshot) *Follower {
	f := &Follower{view: view, incidents: incidents}
	f.countsAfter.Store(math.MaxUint64)
	return f
}

// StartCounting has the follower count the deaths from now on. A node calls it once it has caught up, because until
// then it applies entries that an earlier run has counted.
func (f *Follower) StartCounting() {
	f.view(func(r *registry.Replica, _ time.Duration) { f.countsAfter.Store(r.Revision()) })
}

// Run keeps up with the replica until ctx ends.
func (f *Follower) Run(ctx context.Context) {
	for {
		pause := max(followEvery, f.Snapshot().Pause())

		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// Snapshot catches up, and returns the present. It reads the replica in short steps, and must not be called in a view.
func (f *Follower) Snapshot() *Snapshot {
	f.mu.Lock()
	defer f.mu.Unlock()

	countsAfter := f.countsAfter.Load()
	if f.replay == nil || !f.replay.followEvents(countsAfter) {
		f.replay = newReplay(f.view, f.replay, countsAfter)
	}

	r := f.replay
	r.followTables()
	r.followIncidents(f.incidents())
	r.forget()
	r.publish()
	return newSnapshot(r)
}
