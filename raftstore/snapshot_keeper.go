package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

const (
	// verifySnapshotEvery is how often the newest snapshot is read although nobody needs it. A
	// start would refuse a damaged one, which a running node can replace.
	verifySnapshotEvery = time.Hour
	// A repair that has failed is retried after firstRepairDelay, which doubles up to maxRepairDelay.
	firstRepairDelay = time.Second
	maxRepairDelay   = 5 * time.Minute
)

var repairTask = failing.Task{
	Name:    "snapshot_repair",
	Problem: "has a damaged snapshot that it cannot replace, so it can neither restart nor bring a new node up to date",
	Cure: "free some space if its disk is full; otherwise check its disk, move the leadership away with rollcall cluster transfer, " +
		"and start the node with an empty data directory (a cluster of one needs its backup)",
}

// snapshotKeeper is Raft's store of snapshots. It knows which snapshot is the newest, and replaces
// that one if it is damaged or gone. Raft alone would try to send it for ever, or the one before
// it, which the log does not continue.
type snapshotKeeper struct {
	store   *Store
	files   raft.SnapshotStore
	dir     string        // the directory of the snapshots
	suspect chan struct{} // asks for a verification; capacity 1

	mu     sync.Mutex // guards newest
	newest keptSnapshot
}

// keptSnapshot is a complete snapshot on disk. The zero value is none.
type keptSnapshot struct {
	id       string
	index    uint64
	verified bool
	damage   error // the result of the last verification
}

func newSnapshotKeeper(s *Store, files raft.SnapshotStore) *snapshotKeeper {
	d := s.cfg.Dir
	return &snapshotKeeper{
		store: s, files: files, dir: filepath.Join(d.path, snapshotsName), suspect: make(chan struct{}, 1),
		newest: keptSnapshot{id: d.snapshot.ID, index: d.snapshot.Index},
	}
}

func (k *snapshotKeeper) current() keptSnapshot {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.newest
}

// checkNewest returns statedb.ErrReplaced if the newest snapshot ends after the one with that id.
func (k *snapshotKeeper) checkNewest(id string) error {
	if _, index, _ := parseSnapshotName(id); index < k.current().index {
		return statedb.ErrReplaced
	}
	return nil
}

// Create begins a snapshot, which becomes the newest when it is closed.
func (k *snapshotKeeper) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := k.files.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	return &keptSink{SnapshotSink: sink, keeper: k, index: index}, nil
}

// keptSink tells the keeper of a complete snapshot.
type keptSink struct {
	raft.SnapshotSink
	keeper *snapshotKeeper
	index  uint64
}

func (s *keptSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	k := s.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.index >= k.newest.index {
		k.newest = keptSnapshot{id: s.ID(), index: s.index}
	}
	return nil
}

// List returns the snapshots, beginning with the newest. It fails while that one is damaged.
func (k *snapshotKeeper) List() ([]*raft.SnapshotMeta, error) {
	newest := k.current()
	if newest.id == "" || newest.damage != nil {
		return nil, newest.damage
	}
	list, err := k.files.List()
	if i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == newest.id }); i >= 0 {
		return list[i:], nil
	}
	notify.Wake(k.suspect)
	return nil, cmp.Or(err, fmt.Errorf("snapshot %s is missing, or its meta.json is damaged", newest.id))
}

// Open opens a snapshot after verifying its checksums. Its records are verified meanwhile, once.
func (k *snapshotKeeper) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := k.open(id)
	if err != nil || !k.current().verified {
		notify.Wake(k.suspect)
	}
	return meta, source, err
}

func (k *snapshotKeeper) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := verifyMetaChecksum(filepath.Join(k.dir, id)); err != nil {
		return nil, nil, err
	}
	return k.files.Open(id)
}

// run verifies the newest snapshot periodically and on suspicion, until ctx ends.
func (k *snapshotKeeper) run(ctx context.Context) {
	tick := time.NewTicker(k.store.cfg.idlePeriod(verifySnapshotEvery))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-k.suspect:
		}
		if found := k.verifyNewest(ctx); found.damage != nil && ctx.Err() == nil {
			k.repair(ctx, found)
		}
	}
}

// repair takes snapshots until the newest one is sound, or ctx ends.
func (k *snapshotKeeper) repair(ctx context.Context, damaged keptSnapshot) {
	cfg := &k.store.cfg
	cfg.Logger.Warn("the newest snapshot is damaged or unreadable, so this node takes a new one; check the disk", "snapshot", damaged.id, "error", damaged.damage)
	for delay := firstRepairDelay; ; delay = min(2*delay, maxRepairDelay) {
		err := k.takeSnapshot()
		newest := k.verifyNewest(ctx)
		if newest.id != damaged.id {
			// Raft never removes a snapshot whose meta.json it cannot read.
			if err := os.RemoveAll(filepath.Join(k.dir, damaged.id)); err != nil {
				cfg.Logger.Warn("cannot remove a damaged snapshot; check the permissions of the data directory", "error", err)
			}
		}
		if newest.damage == nil {
			cfg.Failing.Report(repairTask, nil)
			cfg.Logger.Info("the newest snapshot is valid again", "snapshot", newest.id)
			return
		}
		if ctx.Err() != nil {
			return
		}
		damaged, err = newest, errors.Join(newest.damage, err)
		cfg.Failing.Report(repairTask, err)
		cfg.Logger.Error("cannot replace a damaged snapshot; check the free space and the health of the disk", "error", err, "retry_in", delay)
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

// takeSnapshot takes a snapshot, even if the directory of the snapshots was deleted.
func (k *snapshotKeeper) takeSnapshot() error {
	err := os.Mkdir(k.dir, 0o700)
	if err == nil {
		err = durable.SyncDir(filepath.Dir(k.dir))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return k.store.Snapshot()
}

// verifyNewest verifies the newest snapshot, and returns it with the result.
func (k *snapshotKeeper) verifyNewest(ctx context.Context) keptSnapshot {
	id := k.current().id
	if id == "" {
		return keptSnapshot{}
	}
	err := k.verify(ctx, id)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.newest.id == id { // else Raft may have removed it meanwhile
		k.newest.verified, k.newest.damage = true, err
	}
	return k.newest
}

// verify makes the checks of the node that sends a snapshot, and those of the node that gets it.
func (k *snapshotKeeper) verify(ctx context.Context, id string) error {
	_, source, err := k.open(id)
	if err == nil {
		err = errors.Join(verifySnapshotRecords(ctx, filepath.Join(k.dir, id)), source.Close())
	}
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", id, err)
	}
	return nil
}
