package election

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxLeaseServers bounds the followers that a leader remembers, since members come and go.
const maxLeaseServers = 1024

// lease tells a leader that no other one can have been elected. A follower that accepts a
// request does not vote for minVoteDelay after the request was sent.
type lease struct {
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
func (l *lease) enterLocked(term uint64) bool {
	if term > l.term {
		l.term, l.accepted, l.void = term, make(map[raft.ServerID]acceptance), false
	}
	return term == l.term
}

// NoteResponse records a follower's response. sent is zero outside a pipeline: heartbeats do not count
// for the lease, because a follower responds to them even while it stores a vote.
func (e *Elector) NoteResponse(from raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time) {
	if !resp.Success {
		return
	}
	l := &e.lease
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

// HasStored reports whether a follower has acknowledged an entry in a term.
func (e *Elector) HasStored(id raft.ServerID, term, index uint64) bool {
	l := &e.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term == term && l.accepted[id].index >= index
}

// GiveUpLease ends the lease for the rest of the current term.
func (e *Elector) GiveUpLease() {
	l, term := &e.lease, e.raft.CurrentTerm()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.void = l.enterLocked(term) || l.void
}

// HoldsLease reports whether this node leads in a term, and a majority has accepted a request that
// it sent within LeaseDuration.
func (e *Elector) HoldsLease(term uint64) bool {
	servers, err := e.servers()
	if err != nil || !e.cfg.LeadsIn(term) {
		return false
	}
	l := &e.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.enterLocked(term) || l.void {
		return false
	}
	voters, confirmed := 0, 0
	for _, m := range servers {
		if m.Suffrage != raft.Voter {
			continue
		}
		voters++
		if m.ID == e.cfg.Self || time.Since(l.accepted[m.ID].sent) <= LeaseDuration {
			confirmed++
		}
	}
	return confirmed > voters/2
}
