package raftfix

import (
	"bytes"
	"context"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/chanlock"
)

// Elector decides whether this node still trusts its leader, and which candidate it supports. The
// gate holds back all other requests during PreVote and Vote.
type Elector interface {
	// NoteRequest is called for each AppendEntries request, before Raft responds to it.
	NoteRequest(*raft.AppendEntriesRequest)
	// PreVote responds to a pre-vote. ask returns Raft's response to a request.
	PreVote(req *raft.RequestPreVoteRequest, ask func(raft.RequestPreVoteRequest) raft.RPCResponse) raft.RPCResponse
	// Vote responds to a request for a vote, like PreVote.
	Vote(req *raft.RequestVoteRequest, ask func(raft.RequestVoteRequest) raft.RPCResponse) raft.RPCResponse
}

// Gate passes the requests of other nodes to Raft, and corrects those that Raft mishandles.
type Gate struct {
	// FastPath is Raft's handler of heartbeats, which runs beside its main loop.
	FastPath func(raft.RPC)

	raft        *raft.Raft
	self        raft.ServerID
	elector     Elector
	logContains func(index uint64) bool
	requests    chan raft.RPC // read by Raft's main loop; unbuffered
	// lock is held from the correction of a request until Raft has it, and throughout the
	// installation of a snapshot, which would invalidate the correction.
	lock chanlock.Lock
}

// NewGate returns a gate, which needs Attach before its first request. logContains reports whether
// the log has a valid entry at an index.
func NewGate(self raft.ServerID, e Elector, logContains func(index uint64) bool) *Gate {
	return &Gate{self: self, elector: e, logContains: logContains, requests: make(chan raft.RPC), lock: chanlock.New()}
}

// Attach gives the gate the Raft that reads from Consumer.
func (g *Gate) Attach(r *raft.Raft) { g.raft = r }

// Consumer returns the channel from which Raft must read the requests of other nodes.
func (g *Gate) Consumer() <-chan raft.RPC { return g.requests }

// Probe returns the sending end of Consumer, for empty requests that test whether Raft's main loop runs.
func (g *Gate) Probe() chan<- raft.RPC { return g.requests }

// Forward passes a request to Raft, which responds to the sender.
func (g *Gate) Forward(ctx context.Context, rpc raft.RPC) {
	g.lock.Lock()
	defer g.lock.Unlock()
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		rpc.RespChan <- g.preVoteLocked(ctx, req) // never blocks: the channel has capacity for the response
	case *raft.RequestVoteRequest:
		rpc.RespChan <- g.voteLocked(ctx, req)
	case *raft.TimeoutNowRequest:
		rpc.RespChan <- g.takeOverLocked(ctx, req)
	default:
		g.sendLocked(ctx, rpc)
	}
}

// Heartbeat lets a heartbeat bypass Raft's main loop, which may be waiting for the disk, unless
// it would change this node's term or role. hashicorp/raft 1.8.0 would change them while the main
// loop still acts as the leader, and appends its own entries under the new leader's term. Those
// match the new leader's entries by index and term, so they would be kept and applied.
func (g *Gate) Heartbeat(ctx context.Context, rpc raft.RPC) {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && req.Term == g.raft.CurrentTerm() && g.raft.State() == raft.Follower {
		g.elector.NoteRequest(req)
		g.FastPath(rpc)
		return
	}
	g.Forward(ctx, rpc)
}

// sendLocked corrects a copy of the request, because the sender may share the original.
func (g *Gate) sendLocked(ctx context.Context, rpc raft.RPC) {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		g.elector.NoteRequest(req)
		rpc.Command = g.correctAppend(*req)
	}
	select {
	case g.requests <- rpc:
	case <-ctx.Done():
	}
}

func (g *Gate) callLocked(ctx context.Context, rpc raft.RPC) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	g.sendLocked(ctx, rpc)
	select {
	case response := <-responses:
		return response
	case <-ctx.Done():
		return g.Failure(ErrClosed)
	}
}

// Failure returns the response to a snapshot that could not be installed.
func (g *Gate) Failure(err error) raft.RPCResponse {
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: g.raft.CurrentTerm()}, Error: err}
}

// correctAppend limits the commit index to the request. If the request begins within a
// snapshot, it also removes the applied entries and turns off the check of the
// predecessor. That is safe: applied entries are committed, so every leader whose term
// Raft accepts has the same ones.
func (g *Gate) correctAppend(req raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	prev, count := req.PrevLogEntry, uint64(len(req.Entries))
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, prev+count)
	if applied := g.raft.AppliedIndex(); prev <= applied && !g.logContains(prev) {
		req.Entries = req.Entries[min(applied-prev, count):]
		req.PrevLogEntry, req.PrevLogTerm = 0, 0
	}
	return &req
}

// NeedsSnapshot reports whether this node has to install a snapshot. If not, it returns
// the response, which is a success if the node has the snapshot's last entry: after a
// refusal the leader would send the snapshot again.
func (g *Gate) NeedsSnapshot(ctx context.Context, req *raft.InstallSnapshotRequest) (raft.RPCResponse, bool) {
	g.lock.Lock()
	defer g.lock.Unlock()
	return g.needsSnapshotLocked(ctx, req)
}

func (g *Gate) needsSnapshotLocked(ctx context.Context, req *raft.InstallSnapshotRequest) (raft.RPCResponse, bool) {
	probe := g.callLocked(ctx, raft.RPC{Command: &raft.AppendEntriesRequest{
		RPCHeader: req.RPCHeader, Term: req.Term, PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm,
	}})
	got, ok := probe.Response.(*raft.AppendEntriesResponse)
	if !ok {
		return g.Failure(probe.Error), false
	}
	needed := !got.Success && got.Term <= req.Term && req.LastLogIndex > g.raft.AppliedIndex()
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: got.RPCHeader, Term: got.Term, Success: got.Success}}, needed
}

// Install lets Raft install a received snapshot, unless the log has caught up meanwhile.
func (g *Gate) Install(ctx context.Context, req *raft.InstallSnapshotRequest) raft.RPCResponse {
	g.lock.Lock()
	defer g.lock.Unlock()
	if response, needed := g.needsSnapshotLocked(ctx, req); !needed {
		return response
	}
	return g.callLocked(ctx, raft.RPC{Command: req, Reader: bytes.NewReader(nil)})
}
