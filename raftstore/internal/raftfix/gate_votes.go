package raftfix

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

func (g *Gate) preVoteLocked(ctx context.Context, req *raft.RequestPreVoteRequest) raft.RPCResponse {
	return g.elector.PreVote(req, func(corrected raft.RequestPreVoteRequest) raft.RPCResponse {
		corrected.ID = g.knownVoter(req.ID, req.LastLogTerm, req.LastLogIndex)
		return g.callLocked(ctx, raft.RPC{Command: &corrected})
	})
}

func (g *Gate) voteLocked(ctx context.Context, req *raft.RequestVoteRequest) raft.RPCResponse {
	return g.elector.Vote(req, func(corrected raft.RequestVoteRequest) raft.RPCResponse {
		corrected.ID = g.knownVoter(req.ID, req.LastLogTerm, req.LastLogIndex) // Raft stores the vote under the candidate's address
		return g.callLocked(ctx, raft.RPC{Command: &corrected})
	})
}

// knownVoter returns the candidate's id if this node knows it as a voter, and else the id of any
// voter. hashicorp/raft refuses other candidates (hashicorp/raft#526), so a node that has missed a
// change of members could never help to elect one of the new ones. Raft's safety does not need that
// rule (section 4.1 of Ongaro's dissertation), and a removed server loses the pre-vote.
//
// The rule stays for a non-voter with the same log as this node, and so with the same configuration.
// Only an earlier release campaigns although it knows that it has no vote.
func (g *Gate) knownVoter(candidate []byte, lastTerm, lastIndex uint64) []byte {
	id, voters := raft.ServerID(candidate), g.servers(raft.Voter)
	if len(voters) == 0 || slices.Contains(voters, id) {
		return candidate // Raft decides as usual
	}
	if slices.Contains(g.servers(raft.Nonvoter), id) {
		if term, index := LastEntry(g.raft.Stats()); term == lastTerm && index == lastIndex {
			return candidate
		}
	}
	return []byte(voters[0])
}

// servers returns the voters or the non-voters of the latest configuration.
func (g *Gate) servers(suffrage raft.ServerSuffrage) (ids []raft.ServerID) {
	for _, m := range g.raft.GetConfiguration().Configuration().Servers {
		if m.Suffrage == suffrage {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// LastEntry returns the end of the log or of the snapshot from Raft's statistics. Nothing else names its term.
func LastEntry(stats map[string]string) (term, index uint64) {
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // Raft has formatted it
		return n
	}

	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_term"), number("last_snapshot_index")
	}
	return number("last_log_term"), number("last_log_index")
}

// StartElection makes Raft campaign without a pre-vote, if confirm agrees. That is called when Raft
// has handled all earlier requests, so that a late decision cannot unseat a new leader.
func (g *Gate) StartElection(ctx context.Context, header raft.RPCHeader, confirm func() bool) (started bool) {
	g.lock.Lock()
	defer g.lock.Unlock()
	g.callLocked(ctx, raft.RPC{}) // Raft refuses it silently
	return ctx.Err() == nil && confirm() && g.callLocked(ctx, raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}}).Error == nil
}

var (
	errFormerLeader = errors.New("this node follows another leader, or none")
	errNoVote       = errors.New("this node has no vote")
)

// takeOverLocked responds to a request to take over. hashicorp/raft obeys any sender, so a delayed
// request would unseat a later leader, even during its lease. It also campaigns without a vote.
func (g *Gate) takeOverLocked(ctx context.Context, req *raft.TimeoutNowRequest) raft.RPCResponse {
	g.callLocked(ctx, raft.RPC{}) // waits until Raft has handled all earlier requests
	if _, leader := g.raft.LeaderWithID(); string(leader) != string(req.ID) {
		return raft.RPCResponse{Response: &raft.TimeoutNowResponse{}, Error: errFormerLeader}
	}
	if !slices.Contains(g.servers(raft.Voter), g.self) {
		return raft.RPCResponse{Response: &raft.TimeoutNowResponse{}, Error: errNoVote}
	}
	return g.callLocked(ctx, raft.RPC{Command: req})
}
