package raftstore

import (
	"sync"

	"github.com/hashicorp/raft"
)

// keptForLaggards is how many bytes the log may grow while entries are kept for a
// lagging follower.
const keptForLaggards = 1 << 30

// laggingFollowers holds the followers that are being sent a snapshot, and which
// entries they need after it. Sending a snapshot over a slow link may take so long that
// the log is cut beyond the snapshot. Then the follower would need another snapshot,
// and would never catch up.
type laggingFollowers struct {
	mu   sync.Mutex
	need map[raft.ServerID]keptLog
}

// keptLog is the first entry that a follower needs, and how many bytes had been
// appended to the log when the snapshot began.
type keptLog struct{ index, appended uint64 }

// add registers a follower that is being sent a snapshot of the entry at index.
func (l *laggingFollowers) add(id raft.ServerID, index, appended uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.need == nil {
		l.need = make(map[raft.ServerID]keptLog)
	}
	l.need[id] = keptLog{index, appended}
}

// remove unregisters a follower that has caught up.
func (l *laggingFollowers) remove(id raft.ServerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.need, id)
}

// removable returns up to which entry, at most high, the log may be cut. It gives up
// followers for which the log has grown by more than keptForLaggards.
func (l *laggingFollowers) removable(high, appended uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, need := range l.need {
		if appended-need.appended > keptForLaggards {
			delete(l.need, id)
			continue
		}
		high = min(high, need.index-1) // the follower also compares the entry at index with its own
	}
	return high
}
