package raftstore

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// forwardRequests passes the requests of other nodes on to Raft until ctx ends. Snapshots go to the
// receiver first.
func (s *Store) forwardRequests(ctx context.Context) {
	var responding sync.WaitGroup
	defer responding.Wait()

	requests := s.cfg.Transport.Consumer()
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-requests:
			if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && req.SnapshotVersion == raft.SnapshotVersionMax {
				responding.Go(func() { s.serveSnapshot(ctx, rpc, req) })
				continue
			}
			if s.pausesAt(rpc) {
				responding.Go(func() {
					backoff.Sleep(ctx, refusalDelay)
					rpc.Respond(&raft.AppendEntriesResponse{}, ErrNoRoom)
				})
				continue
			}
			s.gate.Forward(ctx, rpc)
		}
	}
}

// serveSnapshot responds to a leader that sends a snapshot.
func (s *Store) serveSnapshot(ctx context.Context, rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	response, needed := s.gate.NeedsSnapshot(ctx, req)
	if needed {
		response = s.receiver.Receive(ctx, req, rpc.Reader)
	}
	_, _ = io.Copy(io.Discard, rpc.Reader) // else the remaining bytes would be read as the next request
	rpc.RespChan <- response               // never blocks: the channel has capacity for the response
}

// prepareSnapshot loads a received state for Restore; see snapshots.ReceiverConfig.Prepare.
func (m *machine) prepareSnapshot(path string, h format.FrameHeader) (discard func() error, err error) {
	if own := m.clusterID(); own != "" && h.ClusterID != "" && h.ClusterID != own {
		return nil, fmt.Errorf("the snapshot belongs to cluster %s, not to %s", h.ClusterID, own)
	}
	next, err := m.prepareFile(path, h, m.newInstallRequest())
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}

	m.prepared.Store(next)
	return m.discardPrepared, nil
}

// discardPrepared closes the prepared state, unless Restore has taken it.
func (m *machine) discardPrepared() error {
	if left := m.prepared.Swap(nil); left != nil {
		return left.file.Close()
	}
	return nil
}

// takePrepared returns the prepared state of the snapshot with that header, nil if there is none.
func (m *machine) takePrepared(h format.FrameHeader) *preparedState {
	next := m.prepared.Load()
	if next == nil || next.header != h || !m.prepared.CompareAndSwap(next, nil) {
		return nil
	}
	return next
}

// supersedeLog is called when the state of a snapshot is in place, before Raft deletes its log.
func (s *Store) supersedeLog() {
	if index, ok := s.snapshots.Installing(); ok {
		s.log.Supersede(index)
	}
}
