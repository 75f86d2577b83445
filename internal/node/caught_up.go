package node

import (
	"sync/atomic"

	"github.com/rollcall/rollcall/raftstore"
)

// caughtUp remembers across restarts whether the replica was ever as new as the leader's. Until
// then the node serves no reads.
type caughtUp struct {
	reached atomic.Bool
	earlier bool // it was reached before this start
	saved   bool // it is written to the data directory, or is being written; only refreshStatus uses it
}

// load reads the data directory, so that a node which starts without its peers still serves what
// it had. If it may have served newer values before, it waits for a leader until stopWaiting.
func (c *caughtUp) load(store *raftstore.Store) error {
	earlier, noted, err := store.HadCaughtUp()
	if err != nil {
		return err
	}
	c.reached.Store(earlier && store.ReplayedAll())
	c.earlier = earlier
	c.saved = noted && earlier // a note that is ahead of the state is written again
	return nil
}

// stopWaiting is called when no leader was found for longer than an election takes.
func (c *caughtUp) stopWaiting() { c.reached.CompareAndSwap(false, c.earlier) }
