package election

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// backing prevents split votes, each of which would cost seconds. At the beginning of a term's
// pre-vote, a node supports only one candidate: the first, until a better one asks. That ends after
// a while, because the best candidate may be unable to win.
type backing struct {
	mu        sync.Mutex
	candidate *raft.RequestPreVoteRequest // nil at first, and void after a message of a leader
	since     time.Time                   // when the first candidate for its term was backed
}

// backs reports whether this node supports a candidate's pre-vote, which may be its own.
func (e *Elector) backs(req *raft.RequestPreVoteRequest) bool {
	_, heard := e.leaderDeadline()
	b := &e.backing
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.since.Before(heard) {
		b.candidate = nil
	}
	switch old := b.candidate; {
	case old != nil && old.Term > req.Term: // the candidate has to learn of the later term
	case e.raft.State() == raft.Candidate && e.raft.CurrentTerm() >= req.Term: // this node runs in that term
		return false
	case old == nil || old.Term < req.Term:
		b.candidate, b.since = req, time.Now()
	case bytes.Equal(old.ID, req.ID) || time.Since(b.since) >= e.cfg.Timing.candidacyAt(0):
	case raft.ServerID(req.ID) != e.cfg.Self && outranks(req, old):
		b.candidate = req
	default:
		return false
	}
	return true
}

// outranks orders candidates by their logs, and then by their ids.
func outranks(a, b *raft.RequestPreVoteRequest) bool {
	return cmp.Or(cmp.Compare(a.LastLogTerm, b.LastLogTerm), cmp.Compare(a.LastLogIndex, b.LastLogIndex), bytes.Compare(b.ID, a.ID)) > 0
}

// PreVote responds to a pre-vote. Raft compares the terms and the logs; the elector decides
// whether there is a leader, and which candidate this node backs.
func (e *Elector) PreVote(req *raft.RequestPreVoteRequest, ask func(raft.RequestPreVoteRequest) raft.RPCResponse) raft.RPCResponse {
	if !e.LostLeader() {
		return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: e.raft.CurrentTerm()}}
	}
	corrected := e.cfg.VoteFloor().RestrictPreVote(*req)
	if leader, _ := e.raft.LeaderWithID(); leader != "" {
		corrected.Addr = []byte(leader) // the only candidate to which Raft grants a pre-vote while it has a leader
	}
	response := ask(*corrected)
	if resp, ok := response.Response.(*raft.RequestPreVoteResponse); ok && resp.Granted {
		resp.Granted = e.backs(req)
	}
	return response
}

// Vote responds to a request for a vote, see PreVote.
func (e *Elector) Vote(req *raft.RequestVoteRequest, ask func(raft.RequestVoteRequest) raft.RPCResponse) raft.RPCResponse {
	if !req.LeadershipTransfer && !e.LostLeader() {
		return raft.RPCResponse{Response: &raft.RequestVoteResponse{Term: e.raft.CurrentTerm()}}
	}
	corrected := e.cfg.VoteFloor().RestrictVote(*req)
	corrected.LeadershipTransfer = true // makes Raft disregard its leader
	return ask(*corrected)
}
