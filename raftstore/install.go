package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore/internal/chanlock"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// snapshotReceiver receives the snapshots that a leader sends, before Raft sees them.
//
// While Raft itself receives, copies and loads a snapshot, it does nothing else, not
// even vote. That takes minutes if the state is large or the link slow, and without the
// vote of this node the others may have no majority. So the snapshotReceiver does this
// work. Raft gets the request afterwards and only puts the new state in place.
type snapshotReceiver struct {
	store             *Store
	transportRequests <-chan raft.RPC
	installLock       chanlock.Lock // held while a snapshot is loaded and installed; see also raftfix.OrderedFSM
	receiving         sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	newest *receivedSnapshot
	ready  *receivedSnapshot // the snapshot that Raft is to install now
}

// receivedSnapshot is a snapshot that arrives or has arrived.
type receivedSnapshot struct {
	request   *raft.InstallSnapshotRequest
	sink      *checkedSink // nil after Raft took it
	id        string       // id of the snapshot
	statePath string       // file with the received state.db, until it is put in place
}

func newSnapshotReceiver(s *Store, t raft.Transport) *snapshotReceiver {
	return &snapshotReceiver{store: s, transportRequests: t.Consumer(), installLock: chanlock.New()}
}

// run passes the requests of other nodes on to Raft until ctx ends. It handles
// snapshots itself.
func (in *snapshotReceiver) run(ctx context.Context) {
	defer in.receiving.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-in.transportRequests:
			if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && req.SnapshotVersion == raft.SnapshotVersionMax {
				in.receiving.Go(func() { in.serveSnapshot(ctx, rpc, req) })
				continue
			}
			if in.store.pausesAt(rpc) {
				in.receiving.Go(func() {
					backoff.Sleep(ctx, refusalDelay)
					rpc.Respond(&raft.AppendEntriesResponse{}, ErrNoRoom)
				})
				continue
			}
			in.store.gate.Forward(ctx, rpc)
		}
	}
}

var receiveTask = failing.Task{
	Name: "snapshot_receive", Grace: 10 * time.Second, Expiry: 2 * time.Minute,
	Problem: "cannot install the snapshots that the leader sends, so it does not catch up",
	Cure:    "check its free space and its link to the leader; if the snapshots arrive damaged, let another node lead with rollcall cluster transfer",
}

var errSuperseded = errors.New("a newer snapshot is arriving")

// serveSnapshot responds to a leader that sends a snapshot.
func (in *snapshotReceiver) serveSnapshot(ctx context.Context, rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	response, needed := in.store.gate.NeedsSnapshot(ctx, req)
	if needed {
		response = in.receiveSnapshot(ctx, req, rpc.Reader)
	}
	_, _ = io.Copy(io.Discard, rpc.Reader) // else the remaining bytes would be read as the next request
	rpc.RespChan <- response               // never blocks: the channel has capacity for the response
}

// receiveSnapshot receives one snapshot and lets Raft install it.
func (in *snapshotReceiver) receiveSnapshot(ctx context.Context, req *raft.InstallSnapshotRequest, source io.Reader) raft.RPCResponse {
	in.store.arriving.Add(1)
	defer in.store.arriving.Add(-1)
	r := &receivedSnapshot{request: req}
	in.setNewest(r)
	answer, err := raft.RPCResponse{}, in.saveSnapshot(r, source)
	if err == nil {
		answer, err = in.installSnapshot(ctx, r)
	}
	if err != nil {
		answer = in.store.gate.Failure(err)
	}
	if !errors.Is(answer.Error, errSuperseded) {
		in.store.cfg.Failing.Report(receiveTask, answer.Error)
	}
	if answer.Error != nil {
		in.store.cfg.Logger.Warn("cannot install a snapshot from the leader, which will send it again", "from", string(req.ID), "index", req.LastLogIndex, "error", answer.Error)
	}
	if err := in.discard(r); err != nil {
		in.store.cfg.Logger.Warn("cannot remove a snapshot that was not installed", "error", err)
	}
	return answer
}

// setNewest makes r the newest snapshot, unless the present one comes from a leader of
// a later term.
func (in *snapshotReceiver) setNewest(r *receivedSnapshot) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.newest == nil || in.newest.request.Term <= r.request.Term {
		in.newest = r
	}
}

func (in *snapshotReceiver) isNewest(r *receivedSnapshot) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.newest == r
}

// saveSnapshot writes two files: the snapshot in Raft's format, and the state.db that
// it contains.
func (in *snapshotReceiver) saveSnapshot(r *receivedSnapshot, source io.Reader) error {
	s, req := in.store, r.request
	if err := s.checkFits(2 * uint64(req.Size)); err != nil {
		return fmt.Errorf("receive snapshot: %w", err)
	}
	sink, err := s.snapshots.create(req.SnapshotVersion, req.LastLogIndex, req.LastLogTerm,
		raft.DecodeConfiguration(req.Configuration), req.ConfigurationIndex, s.cfg.Transport)
	if err != nil {
		return err
	}
	r.sink, r.id = sink, sink.ID()
	// Raft adds .tmp to the name of a snapshot until it is complete.
	kept, err := os.OpenFile(filepath.Join(sink.path+".tmp", "state.bin"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer kept.Close()
	spool, err := durable.NewSpool(s.cfg.Dir.path)
	if err != nil {
		return err
	}
	defer spool.File.Close()
	r.statePath, sink.check.Copy = spool.Name(), spool
	buffer := make([]byte, 1<<20)
	for left, unsynced := req.Size, 0; left > 0; {
		n, err := io.ReadFull(source, buffer[:min(left, int64(len(buffer)))])
		if err != nil {
			return fmt.Errorf("receive snapshot with %d bytes left: %w", left, err)
		}
		if !in.isNewest(r) {
			return errSuperseded
		}
		left, unsynced = left-int64(n), unsynced+n
		sync := unsynced >= format.CopyPiece || left == 0
		if sync {
			unsynced = 0
		}
		err = s.disk.WriteInBackground("receive snapshot", func() error {
			if _, err := sink.Write(buffer[:n]); err != nil || !sync {
				return err
			}
			return errors.Join(spool.Sync(), kept.Sync())
		})
		if err == nil {
			err = sink.check.Err
		}
		if err != nil {
			return fmt.Errorf("receive snapshot: %w", err)
		}
	}
	_, err = sink.check.Finish()
	return err
}

// installSnapshot loads the state of a snapshot, and lets Raft put it in place.
func (in *snapshotReceiver) installSnapshot(ctx context.Context, r *receivedSnapshot) (answer raft.RPCResponse, err error) {
	in.installLock.Lock()
	defer in.installLock.Unlock()
	if !in.isNewest(r) {
		return answer, errSuperseded
	}
	m, h := in.store.machine, r.sink.check.Header
	if own := m.clusterID(); own != "" && h.ClusterID != "" && h.ClusterID != own {
		return answer, fmt.Errorf("the snapshot belongs to cluster %s, not to %s", h.ClusterID, own)
	}
	next, err := m.prepareFile(r.statePath, h, m.newInstallRequest())
	if err != nil {
		return answer, fmt.Errorf("read snapshot: %w", err)
	}
	m.prepared.Store(next)
	in.setReady(r)
	defer func() {
		in.setReady(nil)
		if left := m.prepared.Swap(nil); left != nil {
			err = errors.Join(err, left.file.Close())
		}
	}()
	return in.store.gate.Install(ctx, r.request), nil
}

// installing returns the snapshot that Raft is to install, or nil.
func (in *snapshotReceiver) installing() *receivedSnapshot {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.ready
}

// supersedeLog is called when the state of a snapshot is in place, before Raft deletes its log.
func (in *snapshotReceiver) supersedeLog() {
	if r := in.installing(); r != nil {
		in.store.log.Supersede(r.request.LastLogIndex)
	}
}

func (in *snapshotReceiver) setReady(r *receivedSnapshot) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ready = r
}

// takeSink returns the sink of the received snapshot that Raft is to install;
// everything is written to it already. It returns nil for a snapshot that Raft takes
// itself.
func (in *snapshotReceiver) takeSink(index, term uint64) raft.SnapshotSink {
	if in == nil {
		return nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	r := in.ready
	if r == nil || r.request.LastLogIndex != index || r.request.LastLogTerm != term || r.sink == nil {
		return nil
	}
	sink := &arrivedSink{checkedSink: r.sink, size: r.request.Size}
	r.sink = nil
	return sink
}

// openReady opens a snapshot if it is the one that Raft is installing. Raft's own store
// would read all of it once more to verify what was verified a moment ago.
func (in *snapshotReceiver) openReady(id, dir string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if in == nil {
		return nil, nil, nil
	}
	r := in.installing()
	if r == nil || r.id != id {
		return nil, nil, nil
	}
	f, err := os.Open(filepath.Join(dir, id, "state.bin"))
	if err != nil {
		return nil, nil, err
	}
	return &raft.SnapshotMeta{
		Version: r.request.SnapshotVersion, ID: id, Index: r.request.LastLogIndex, Term: r.request.LastLogTerm, Size: r.request.Size,
		Configuration: raft.DecodeConfiguration(r.request.Configuration), ConfigurationIndex: r.request.ConfigurationIndex,
	}, f, nil
}

// discard removes the files of a snapshot that Raft has not taken.
func (in *snapshotReceiver) discard(r *receivedSnapshot) error {
	in.mu.Lock()
	if in.newest == r {
		in.newest = nil
	}
	sink := r.sink
	in.mu.Unlock()
	var errs []error
	if sink != nil {
		errs = append(errs, sink.Cancel())
	}
	if r.statePath != "" {
		if err := os.Remove(r.statePath); !errors.Is(err, os.ErrNotExist) { // the file is gone if it became state.db
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// arrivedSink is the sink of a received snapshot that is already on disk.
type arrivedSink struct {
	*checkedSink
	size int64
}

// ReadFrom returns the size of the snapshot without reading: Raft wants to copy the
// snapshot, and all of it is there.
func (s *arrivedSink) ReadFrom(io.Reader) (int64, error) { return s.size, nil }

// Write fails, because a snapshot that this node takes itself must not be written into
// the received one.
func (s *arrivedSink) Write([]byte) (int, error) {
	return 0, errors.New("a snapshot with the same index has just arrived from the leader")
}
