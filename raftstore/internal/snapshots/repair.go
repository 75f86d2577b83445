package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
)

const (
	// VerifyEvery is how often the newest snapshot is read although nobody needs it. A
	// start would refuse a damaged one, which a running node can replace.
	VerifyEvery = time.Hour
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

// Run verifies the newest snapshot periodically and on suspicion, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	tick := time.NewTicker(s.cfg.VerifyEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.verifyNow:
		}
		if found := s.verifyNewest(ctx); found.damage != nil && ctx.Err() == nil {
			s.repair(ctx, found)
		}
	}
}

// repair takes snapshots until the newest one is sound, or ctx ends.
func (s *Store) repair(ctx context.Context, damaged kept) {
	cfg := &s.cfg
	cfg.Logger.Warn("the newest snapshot is damaged or unreadable, so this node takes a new one; check the disk", "snapshot", damaged.id, "error", damaged.damage)

	for delay := firstRepairDelay; ; delay = min(2*delay, maxRepairDelay) {
		err := s.takeSnapshot()
		newest := s.verifyNewest(ctx)
		if newest.id != damaged.id {
			// Raft never removes a snapshot whose meta.json it cannot read.
			if err := os.RemoveAll(filepath.Join(s.dir, damaged.id)); err != nil {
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

		damaged = newest
		err = errors.Join(newest.damage, err)
		cfg.Failing.Report(repairTask, err)
		cfg.Logger.Error("cannot replace a damaged snapshot; check the free space and the health of the disk", "error", err, "retry_in", delay)
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

// takeSnapshot takes a snapshot, even if the directory of the snapshots was deleted.
func (s *Store) takeSnapshot() error {
	err := os.Mkdir(s.dir, 0o700)
	if err == nil {
		err = durable.SyncDir(filepath.Dir(s.dir))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return s.cfg.Take()
}

// verifyNewest verifies the newest snapshot, and returns it with the result.
func (s *Store) verifyNewest(ctx context.Context) kept {
	id := s.current().id
	if id == "" {
		return kept{}
	}
	err := s.verify(ctx, id)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest.id == id { // else Raft may have removed it meanwhile
		s.newest.verified = true
		s.newest.damage = err
	}
	return s.newest
}

// verify makes the checks of the node that sends a snapshot, and those of the node that gets it.
func (s *Store) verify(ctx context.Context, id string) error {
	_, source, err := s.open(id)
	if err == nil {
		err = errors.Join(verifyRecords(ctx, filepath.Join(s.dir, id)), source.Close())
	}
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", id, err)
	}
	return nil
}
