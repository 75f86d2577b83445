package raftstore

import (
	"maps"
	"slices"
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

// keptLog describes the snapshot that a follower is sent.
type keptLog struct {
	index    uint64 // its last entry, which is the first that the follower needs
	term     uint64 // in which this node sends it
	appended uint64 // bytes that had been appended to the log by then
}

// add registers a follower that is being sent a snapshot.
func (l *laggingFollowers) add(id raft.ServerID, need keptLog) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.need == nil {
		l.need = make(map[raft.ServerID]keptLog)
	}
	l.need[id] = need
}

// remove unregisters a follower that has caught up, or that needs another snapshot anyway.
func (l *laggingFollowers) remove(id raft.ServerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.need, id)
}

func (l *laggingFollowers) isEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.need) == 0
}

// releaseLog unregisters the followers to which this node sends nothing any more: those that
// were removed, and all of a term in which it has stopped leading. It also gives up a follower without
// a vote before the entries that are kept for it take the space for mail.
func (s *Store) releaseLog() {
	servers, err := s.Servers()
	space, _ := s.StateSpace()
	l := &s.log.lagging
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.need, func(id raft.ServerID, need keptLog) bool {
		i := slices.IndexFunc(servers, func(m Server) bool { return m.ID == string(id) })
		costly := space.Used >= space.Capacity/2 && s.log.appended.Load()-need.appended > s.space.diskSize().maxSnapshotThreshold()
		return err == nil && (i < 0 || costly && !servers[i].Voter) || !s.leaderships.leadsIn(need.term)
	})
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
