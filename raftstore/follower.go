package raftstore

import (
	"bytes"
	"context"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/chanlock"
)

// requestGate passes the requests of other nodes to Raft, and corrects those that
// hashicorp/raft 1.8.0 mishandles on a follower:
//
//   - It rejects entries whose predecessor is in a snapshot and not in the log. The leader
//     then sends a snapshot, the same entries, and so on for ever.
//   - It installs a snapshot even if it has all of its entries, and deletes the later
//     entries that it has acknowledged.
//   - It commits up to the end of its own log, not the end of the request, although the
//     rest of its log may conflict with the leader's.
//
// logStore.supersede covers a fourth case.
type requestGate struct {
	store    *Store
	requests chan raft.RPC  // read by Raft's main loop; unbuffered
	fastPath func(raft.RPC) // Raft's handler of heartbeats, which runs beside its main loop
	// lock is held from the correction of a request until Raft has it, and throughout the
	// installation of a snapshot, which would invalidate the correction.
	lock chanlock.Lock
}

func newRequestGate(s *Store) *requestGate {
	return &requestGate{store: s, requests: make(chan raft.RPC), lock: chanlock.New()}
}

// forward passes a request to Raft, which responds to the sender.
func (g *requestGate) forward(ctx context.Context, rpc raft.RPC) {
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

// heartbeat lets a heartbeat bypass Raft's main loop, which may be waiting for the disk, unless
// it would change this node's term or role. hashicorp/raft 1.8.0 would change them while the main
// loop still acts as the leader, and appends its own entries under the new leader's term. Those
// match the new leader's entries by index and term, so they would be kept and applied.
func (g *requestGate) heartbeat(ctx context.Context, rpc raft.RPC) {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && req.Term == g.store.Term() && g.store.raft.State() == raft.Follower {
		g.store.elector.noteRequest(req)
		g.fastPath(rpc)
		return
	}
	g.forward(ctx, rpc)
}

// sendLocked corrects a copy of the request, because the sender may share the original.
func (g *requestGate) sendLocked(ctx context.Context, rpc raft.RPC) {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		g.store.elector.noteRequest(req)
		rpc.Command = g.correctAppend(*req)
	}
	select {
	case g.requests <- rpc:
	case <-ctx.Done():
	}
}

func (g *requestGate) callLocked(ctx context.Context, rpc raft.RPC) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	g.sendLocked(ctx, rpc)
	select {
	case response := <-responses:
		return response
	case <-ctx.Done():
		return g.failure(ErrClosed)
	}
}

// failure returns the response to a snapshot that could not be installed.
func (g *requestGate) failure(err error) raft.RPCResponse {
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: g.store.Term()}, Error: err}
}

// correctAppend limits the commit index to the request. If the request begins within a
// snapshot, it also removes the applied entries and turns off the check of the
// predecessor. That is safe: applied entries are committed, so every leader whose term
// Raft accepts has the same ones.
func (g *requestGate) correctAppend(req raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	prev, count := req.PrevLogEntry, uint64(len(req.Entries))
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, prev+count)
	if applied := g.store.raft.AppliedIndex(); prev <= applied && !g.store.log.contains(prev) {
		req.Entries = req.Entries[min(applied-prev, count):]
		req.PrevLogEntry, req.PrevLogTerm = 0, 0
	}
	return &req
}

// needsSnapshot reports whether this node has to install a snapshot. If not, it returns
// the response, which is a success if the node has the snapshot's last entry: after a
// refusal the leader would send the snapshot again.
func (g *requestGate) needsSnapshot(ctx context.Context, req *raft.InstallSnapshotRequest) (raft.RPCResponse, bool) {
	g.lock.Lock()
	defer g.lock.Unlock()
	return g.needsSnapshotLocked(ctx, req)
}

func (g *requestGate) needsSnapshotLocked(ctx context.Context, req *raft.InstallSnapshotRequest) (raft.RPCResponse, bool) {
	probe := g.callLocked(ctx, raft.RPC{Command: &raft.AppendEntriesRequest{
		RPCHeader: req.RPCHeader, Term: req.Term, PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm,
	}})
	got, ok := probe.Response.(*raft.AppendEntriesResponse)
	if !ok {
		return g.failure(probe.Error), false
	}
	needed := !got.Success && got.Term <= req.Term && req.LastLogIndex > g.store.raft.AppliedIndex()
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: got.RPCHeader, Term: got.Term, Success: got.Success}}, needed
}

// install lets Raft install a received snapshot, unless the log has caught up meanwhile.
func (g *requestGate) install(ctx context.Context, req *raft.InstallSnapshotRequest) raft.RPCResponse {
	g.lock.Lock()
	defer g.lock.Unlock()
	if response, needed := g.needsSnapshotLocked(ctx, req); !needed {
		return response
	}
	return g.callLocked(ctx, raft.RPC{Command: req, Reader: bytes.NewReader(nil)})
}
