package raftstore

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxLeaseServers bounds the followers that a leader remembers, since members come and go.
const maxLeaseServers = 1024

// leaderLease tells a leader that no other one can have been elected. A follower that accepts a
// request does not vote for minVoteDelay after the request was sent.
type leaderLease struct {
	mu       sync.Mutex
	term     uint64
	accepted map[raft.ServerID]acceptance
	// void is set when a voter was asked to take over. Its election overrides the followers'
	// refusal, and the request may arrive at any later time.
	void bool
}

// acceptance describes the requests that a follower has accepted.
type acceptance struct {
	sent  time.Time // when the last one that counts for the lease was sent
	index uint64    // up to which its log matches the leader's
}

// enterLocked reports whether term is the latest term in which this node led.
func (l *leaderLease) enterLocked(term uint64) bool {
	if term > l.term {
		l.term, l.accepted, l.void = term, make(map[raft.ServerID]acceptance), false
	}
	return term == l.term
}

// noteResponse records a follower's response. sent is zero outside a pipeline: heartbeats do not count
// for the lease, because a follower responds to them even while it stores a vote.
func (l *leaderLease) noteResponse(from raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time) {
	if !resp.Success {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.enterLocked(req.Term) {
		return
	}
	if len(l.accepted) >= maxLeaseServers {
		clear(l.accepted)
	}
	old := l.accepted[from]
	l.accepted[from] = acceptance{cmp.Or(sent, old.sent), max(old.index, req.PrevLogEntry+uint64(len(req.Entries)))}
}

// hasStored reports whether a follower has acknowledged an entry in a term.
func (l *leaderLease) hasStored(id raft.ServerID, term, index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term == term && l.accepted[id].index >= index
}

// giveUp ends the lease for the rest of a term.
func (l *leaderLease) giveUp(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.void = l.enterLocked(term) || l.void
}

// HoldsLease reports whether this node leads in a term, and a majority has confirmed that so
// recently that there can be no other leader. With round trips above 100 ms it is often false.
func (s *Store) HoldsLease(term uint64) bool {
	servers, err := s.Servers()
	if err != nil || !s.leaderships.leadsIn(term) {
		return false
	}
	l := &s.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.enterLocked(term) || l.void {
		return false
	}
	voters, confirmed := 0, 0
	for _, m := range servers {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID == s.elector.self || time.Since(l.accepted[raft.ServerID(m.ID)].sent) <= leaseDuration {
			confirmed++
		}
	}
	return confirmed > voters/2
}
