package raftfix

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

func (g *Gate) preVoteLocked(ctx context.Context, req *raft.RequestPreVoteRequest) raft.RPCResponse {
	return g.elector.PreVote(req, func(corrected raft.RequestPreVoteRequest) raft.RPCResponse {
		corrected.ID = g.knownVoter(req.ID)
		return g.callLocked(ctx, raft.RPC{Command: &corrected})
	})
}

func (g *Gate) voteLocked(ctx context.Context, req *raft.RequestVoteRequest) raft.RPCResponse {
	return g.elector.Vote(req, func(corrected raft.RequestVoteRequest) raft.RPCResponse {
		corrected.ID = g.knownVoter(req.ID) // Raft stores the vote under the candidate's address
		return g.callLocked(ctx, raft.RPC{Command: &corrected})
	})
}

// knownVoter returns the candidate's id if this node knows it as a voter, and else the id of any
// voter. hashicorp/raft refuses other candidates (hashicorp/raft#526), so a node that has missed a
// change of members could never help to elect one of the new ones. Raft's safety does not need that
// rule (section 4.1 of Ongaro's dissertation), and a removed server loses the pre-vote.
func (g *Gate) knownVoter(candidate []byte) []byte {
	f := g.raft.GetConfiguration()
	if f.Error() != nil {
		return candidate // Raft decides as usual
	}
	// Raft shares the slice with other callers.
	voters := slices.DeleteFunc(slices.Clone(f.Configuration().Servers), func(m raft.Server) bool { return m.Suffrage != raft.Voter })
	if len(voters) == 0 || slices.ContainsFunc(voters, func(m raft.Server) bool { return string(m.ID) == string(candidate) }) {
		return candidate
	}
	return []byte(voters[0].ID)
}

// StartElection makes Raft campaign without a pre-vote, if confirm agrees. That is called when Raft
// has handled all earlier requests, so that a late decision cannot unseat a new leader.
func (g *Gate) StartElection(ctx context.Context, header raft.RPCHeader, confirm func() bool) (started bool) {
	g.lock.Lock()
	defer g.lock.Unlock()
	g.callLocked(ctx, raft.RPC{}) // Raft refuses it silently
	return ctx.Err() == nil && confirm() && g.callLocked(ctx, raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}}).Error == nil
}

var errFormerLeader = errors.New("this node follows another leader, or none")

// takeOverLocked responds to a request to take over. hashicorp/raft obeys any sender, so a delayed
// request would unseat a later leader, even during its lease.
func (g *Gate) takeOverLocked(ctx context.Context, req *raft.TimeoutNowRequest) raft.RPCResponse {
	g.callLocked(ctx, raft.RPC{}) // waits until Raft has handled all earlier requests
	if _, leader := g.raft.LeaderWithID(); string(leader) != string(req.ID) {
		return raft.RPCResponse{Response: &raft.TimeoutNowResponse{}, Error: errFormerLeader}
	}
	return g.callLocked(ctx, raft.RPC{Command: req})
}
