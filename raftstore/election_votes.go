package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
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
func (e *elector) backs(req *raft.RequestPreVoteRequest) bool {
	_, heard := e.leaderDeadline()
	b := &e.backing
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.since.Before(heard) {
		b.candidate = nil
	}
	switch old := b.candidate; {
	case old != nil && old.Term > req.Term: // the candidate has to learn of the later term
	case e.store.raft.State() == raft.Candidate && e.store.Term() >= req.Term: // this node runs in that term
		return false
	case old == nil || old.Term < req.Term:
		b.candidate, b.since = req, time.Now()
	case bytes.Equal(old.ID, req.ID) || time.Since(b.since) >= e.timing.candidacyAt(0):
	case string(req.ID) != e.self && outranks(req, old):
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

// preVoteLocked responds to a pre-vote. Raft compares the terms and the logs; the elector decides
// whether there is a leader, and which candidate this node backs.
func (g *requestGate) preVoteLocked(ctx context.Context, req *raft.RequestPreVoteRequest) raft.RPCResponse {
	s := g.store
	if !s.elector.lostLeader() {
		return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: s.Term()}}
	}
	corrected := s.log.voteFloor().restrictPreVote(*req)
	if leader, _ := s.raft.LeaderWithID(); leader != "" {
		corrected.Addr = []byte(leader) // the only candidate to which Raft grants a pre-vote while it has a leader
	}
	corrected.ID = g.knownVoter(req.ID)
	response := g.callLocked(ctx, raft.RPC{Command: corrected})
	if resp, ok := response.Response.(*raft.RequestPreVoteResponse); ok && resp.Granted {
		resp.Granted = s.elector.backs(req)
	}
	return response
}

// voteLocked responds to a request for a vote, see preVoteLocked.
func (g *requestGate) voteLocked(ctx context.Context, req *raft.RequestVoteRequest) raft.RPCResponse {
	s := g.store
	if !req.LeadershipTransfer && !s.elector.lostLeader() {
		return raft.RPCResponse{Response: &raft.RequestVoteResponse{Term: s.Term()}}
	}
	corrected := s.log.voteFloor().restrictVote(*req)
	corrected.LeadershipTransfer = true // makes Raft disregard its leader
	corrected.ID = g.knownVoter(req.ID) // Raft stores the vote under the candidate's address
	return g.callLocked(ctx, raft.RPC{Command: corrected})
}

// knownVoter returns the candidate's id if this node knows it as a voter, and else the id of any
// voter. hashicorp/raft refuses other candidates (hashicorp/raft#526), so a node that has missed a
// change of members could never help to elect one of the new ones. Raft's safety does not need that
// rule (section 4.1 of Ongaro's dissertation), and a removed server loses the pre-vote.
func (g *requestGate) knownVoter(candidate []byte) []byte {
	servers, _ := g.store.Servers() // without them Raft decides as usual
	voters := slices.DeleteFunc(servers, func(m Server) bool { return !m.Voter })
	if len(voters) == 0 || slices.ContainsFunc(voters, func(m Server) bool { return m.ID == string(candidate) }) {
		return candidate
	}
	return []byte(voters[0].ID)
}

// startElection makes Raft campaign without a pre-vote, if confirm agrees. That is called when Raft
// has handled all earlier requests, so that a late decision cannot unseat a new leader.
func (g *requestGate) startElection(ctx context.Context, header raft.RPCHeader, confirm func() bool) (started bool) {
	g.lock.Lock()
	defer g.lock.Unlock()
	g.callLocked(ctx, raft.RPC{}) // Raft refuses it silently
	return ctx.Err() == nil && confirm() && g.callLocked(ctx, raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}}).Error == nil
}

var errFormerLeader = errors.New("this node follows another leader, or none")

// takeOverLocked responds to a request to take over. hashicorp/raft obeys any sender, so a delayed
// request would unseat a later leader, even during its lease.
func (g *requestGate) takeOverLocked(ctx context.Context, req *raft.TimeoutNowRequest) raft.RPCResponse {
	g.callLocked(ctx, raft.RPC{}) // waits until Raft has handled all earlier requests
	if _, leader := g.store.raft.LeaderWithID(); string(leader) != string(req.ID) {
		return raft.RPCResponse{Response: &raft.TimeoutNowResponse{}, Error: errFormerLeader}
	}
	return g.callLocked(ctx, raft.RPC{Command: req})
}
