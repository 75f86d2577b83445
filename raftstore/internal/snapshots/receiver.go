package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore/internal/chanlock"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

var receiveTask = failing.Task{
	Name: "snapshot_receive", Grace: 10 * time.Second, Expiry: 2 * time.Minute,
	Problem: "cannot install the snapshots that the leader sends, so it does not catch up",
	Cure:    "check its free space and its link to the leader; if the snapshots arrive damaged, let another node lead with rollcall cluster transfer",
}

var errSuperseded = errors.New("a newer snapshot is arriving")

// Gate is the way to Raft; see raftfix.Gate.
type Gate interface {
	// Install lets Raft install a snapshot, whose content Raft gets from the Store.
	Install(context.Context, *raft.InstallSnapshotRequest) raft.RPCResponse
	// Failure returns the response for a snapshot that did not reach Raft.
	Failure(error) raft.RPCResponse
}

// ReceiverConfig configures a Receiver. All fields are required.
type ReceiverConfig struct {
	Gate      Gate
	Transport raft.Transport
	Disk      *watchdog.Watchdog
	// CheckSpace refuses files that are too large for the disk.
	CheckSpace func(bytes uint64) error
	// Prepare loads the received state DB at path, for Raft's call of the state machine. The Receiver
	// calls discard after that call, or after Raft has refused the snapshot.
	Prepare func(path string, h format.FrameHeader) (discard func() error, err error)
}

// Receiver receives the snapshots that a leader sends, before Raft sees them.
//
// While Raft itself receives, copies and loads a snapshot, it does nothing else, not
// even vote. That takes minutes if the state is large or the link slow, and without the
// vote of this node the others may have no majority. So the Receiver does this
// work. Raft gets the request afterwards and only puts the new state in place.
type Receiver struct {
	cfg         ReceiverConfig
	store       *Store
	installLock chanlock.Lock
	arriving    atomic.Int32 // snapshots that are being received or installed

	mu     sync.Mutex // guards newest
	newest *incoming
}

// incoming is a snapshot that arrives or has arrived.
type incoming struct {
	request   *raft.InstallSnapshotRequest
	id        string
	sink      *checkedSink // nil after Raft took it; Store.mu guards it while the snapshot is offered
	statePath string       // the received state DB, until it is put in place
}

// NewReceiver returns a receiver that adds its snapshots to a store.
func NewReceiver(store *Store, cfg ReceiverConfig) *Receiver {
	return &Receiver{cfg: cfg, store: store, installLock: chanlock.New()}
}

// InstallLock is held while a snapshot is loaded and installed; see raftfix.OrderedFSM.
func (r *Receiver) InstallLock() chanlock.Lock { return r.installLock }

// Busy reports whether a snapshot is being received or installed.
func (r *Receiver) Busy() bool { return r.arriving.Load() > 0 }

// Receive receives one snapshot, lets Raft install it, and returns the response for the leader.
// Calls may overlap: a later one makes an earlier one fail, unless its term is lower.
func (r *Receiver) Receive(ctx context.Context, req *raft.InstallSnapshotRequest, source io.Reader) raft.RPCResponse {
	r.arriving.Add(1)
	defer r.arriving.Add(-1)
	in := &incoming{request: req}
	r.setNewest(in)

	var response raft.RPCResponse
	err := r.save(in, source)
	if err == nil {
		response, err = r.install(ctx, in)
	}
	if err != nil {
		response = r.cfg.Gate.Failure(err)
	}

	logger := r.store.cfg.Logger
	if !errors.Is(response.Error, errSuperseded) {
		r.store.cfg.Failing.Report(receiveTask, response.Error)
	}
	if response.Error != nil {
		logger.Warn("cannot install a snapshot from the leader, which will send it again", "from", string(req.ID), "index", req.LastLogIndex, "error", response.Error)
	}
	if err := r.discard(in); err != nil {
		logger.Warn("cannot remove a snapshot that was not installed", "error", err)
	}
	return response
}

// setNewest makes a snapshot the newest, unless the present one comes from a leader of a later term.
func (r *Receiver) setNewest(in *incoming) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newest == nil || r.newest.request.Term <= in.request.Term {
		r.newest = in
	}
}

func (r *Receiver) isNewest(in *incoming) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest == in
}

// save writes two files: the snapshot in Raft's format, and the state DB that it contains.
func (r *Receiver) save(in *incoming, source io.Reader) error {
	req := in.request
	if err := r.cfg.CheckSpace(2 * uint64(req.Size)); err != nil {
		return fmt.Errorf("receive snapshot: %w", err)
	}
	sink, err := r.store.create(metaOf(req), r.cfg.Transport)
	if err != nil {
		return err
	}
	in.sink = sink
	in.id = sink.ID()

	content, err := os.OpenFile(filepath.Join(sink.path+incompleteSuffix, contentName), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer content.Close()

	state, err := durable.NewSpool(r.store.cfg.DataDir)
	if err != nil {
		return err
	}
	defer state.File.Close()
	in.statePath = state.Name()
	sink.check.Copy = state

	syncFiles := func() error { return errors.Join(state.Sync(), content.Sync()) }
	if err := r.copyStream(in, source, syncFiles); err != nil {
		return err
	}
	_, err = sink.check.Finish()
	return err
}

// copyStream writes the stream to the sink. It syncs after each format.CopyPiece, and at the end.
func (r *Receiver) copyStream(in *incoming, source io.Reader, syncFiles func() error) error {
	buffer := make([]byte, 1<<20)
	for left, unsynced := in.request.Size, 0; left > 0; {
		n, err := io.ReadFull(source, buffer[:min(left, int64(len(buffer)))])
		if err != nil {
			return fmt.Errorf("receive snapshot with %d bytes left: %w", left, err)
		}
		if !r.isNewest(in) {
			return errSuperseded
		}

		left -= int64(n)
		unsynced += n
		mustSync := unsynced >= format.CopyPiece || left == 0
		if mustSync {
			unsynced = 0
		}

		err = r.cfg.Disk.WriteInBackground("receive snapshot", func() error {
			if _, err := in.sink.Write(buffer[:n]); err != nil || !mustSync {
				return err
			}
			return syncFiles()
		})
		if err == nil {
			err = in.sink.check.Err
		}
		if err != nil {
			return fmt.Errorf("receive snapshot: %w", err)
		}
	}
	return nil
}

// install loads the state of a snapshot, and lets Raft put it in place.
func (r *Receiver) install(ctx context.Context, in *incoming) (response raft.RPCResponse, err error) {
	r.installLock.Lock()
	defer r.installLock.Unlock()
	if !r.isNewest(in) {
		return response, errSuperseded
	}

	discard, err := r.cfg.Prepare(in.statePath, in.sink.check.Header)
	if err != nil {
		return response, err
	}

	r.store.offer(in)
	defer func() {
		r.store.offer(nil)
		err = discard()
	}()
	return r.cfg.Gate.Install(ctx, in.request), nil
}

// discard removes the files of a snapshot that Raft has not taken.
func (r *Receiver) discard(in *incoming) error {
	r.mu.Lock()
	if r.newest == in {
		r.newest = nil
	}
	r.mu.Unlock()

	var errs []error
	if in.sink != nil {
		errs = append(errs, in.sink.Cancel())
	}
	if in.statePath != "" {
		if err := os.Remove(in.statePath); !errors.Is(err, os.ErrNotExist) { // the file is gone if it became state.db
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
