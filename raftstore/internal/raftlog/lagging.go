package raftlog

import (
	"maps"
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

// KeepFor keeps the entries from index on for a follower, to which this node sends the snapshot that
// ends at index. term is the term in which it sends the snapshot.
func (s *Store) KeepFor(id raft.ServerID, index, term uint64) {
	l := &s.lagging
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.need == nil {
		l.need = make(map[raft.ServerID]keptLog)
	}
	l.need[id] = keptLog{index: index, term: term, appended: s.appended.Load()}
}

// Release ends KeepFor for a follower that has caught up, or that needs another snapshot anyway.
func (s *Store) Release(id raft.ServerID) {
	s.lagging.mu.Lock()
	defer s.lagging.mu.Unlock()
	delete(s.lagging.need, id)
}

// ReleaseFunc releases each follower for which release returns true. release gets the term that was
// passed to KeepFor, and the bytes that were appended since then.
func (s *Store) ReleaseFunc(release func(id raft.ServerID, term, grown uint64) bool) {
	s.lagging.mu.Lock()
	defer s.lagging.mu.Unlock()
	maps.DeleteFunc(s.lagging.need, func(id raft.ServerID, need keptLog) bool {
		return release(id, need.term, s.appended.Load()-need.appended)
	})
}

// KeepsEntries reports whether entries are kept for any follower.
func (s *Store) KeepsEntries() bool {
	s.lagging.mu.Lock()
	defer s.lagging.mu.Unlock()
	return len(s.lagging.need) > 0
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
