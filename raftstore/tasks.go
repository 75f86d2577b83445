package raftstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
)

const (
	spaceCheckEvery = 5 * time.Second
	wakeEvery       = 20 * time.Millisecond
	unmapEvery      = 5 * time.Second
	retryCutting    = 10 * time.Second
	repeatInterval  = time.Minute // how long a repeated warning is left out
	maxPostponed    = 15          // how long a flush may be postponed, in multiples of FlushEvery
)

// flushPeriodically writes changes to state.db every FlushEvery, and at once when more
// than FlushBytes wait. See postponesFlush for exceptions; a non-voter's lack of space is another.
func (s *Store) flushPeriodically(ctx context.Context) {
	tick := time.NewTimer(s.cfg.FlushEvery)
	defer tick.Stop()
	for flushed := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			tick.Reset(backoff.UntilTick(time.Now(), s.cfg.FlushEvery))
		case <-s.flushNow:
		}
		if time.Since(flushed) < maxPostponed*s.cfg.FlushEvery && s.machine.postponesFlush() || s.waitsForSpace(nil) {
			continue
		}
		flushed = time.Now()
		err := s.machine.flush()
		if err != nil {
			s.cfg.Logger.Error("cannot write changes to state.db; "+cureDataDir, "error", err)
		}
		s.cfg.Failing.Report(taskFlush, err)
	}
}

// wakeIndexWaiters releases callers that wait for no-op and barrier entries, which Raft
// never gives to the state machine. It polls only while there are callers.
func (s *Store) wakeIndexWaiters(ctx context.Context) {
	waiters := &s.machine.indexWaiters
	for waiters.awaitAny(ctx) && backoff.Sleep(ctx, s.cfg.idlePeriod(wakeEvery)) {
		waiters.wake(s.Applied())
	}
}

func (s *Store) checkJournal() {
	lost, err := s.log.AbandonLostJournal()
	s.cfg.Failing.Report(taskJournal, err)
	switch {
	case err != nil:
		s.cfg.Logger.Error("raft.journal was deleted or replaced, and its entries cannot be moved to raft.db; "+cureDataDir, "error", err)
	case lost:
		s.cfg.Logger.Warn("raft.journal was deleted or replaced, so its entries were moved to raft.db; leave it alone, because a node needs it after a crash")
	}
}

// watchDiskSpace measures the free space of the disk and the size of raft.db, and checks the journal.
// It stops the node if raft.db is gone: writes to a deleted file succeed, but do not survive a restart.
func (s *Store) watchDiskSpace(ctx context.Context) {
	tick := time.NewTicker(s.cfg.idlePeriod(spaceCheckEvery))
	defer tick.Stop()
	for {
		s.measureSpace()
		if log, err := os.Stat(filepath.Join(s.cfg.Dir.Path(), raftlog.FileName)); err == nil {
			s.metrics.logSize.Set(float64(log.Size()))
			s.checkJournal()
		} else if errors.Is(err, os.ErrNotExist) {
			s.disk.RecordResult("check "+raftlog.FileName, fmt.Errorf("the data directory was deleted or moved while this node ran: "+
				"move it back, or replace the node as after a lost disk: %w", err))
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.spaceFreed:
		}
	}
}

// updateDiskSpace stores whether the disk is nearly full, and logs each change. It is when less than
// reserve is free, and stays so until a quarter of the margin more is free, which prevents rapid changes.
func (s *Store) updateDiskSpace(free, reserve, margin uint64) {
	s.metrics.free.Set(float64(free))
	switch full := s.FreeSpaceLow(); {
	case !full && free < reserve:
		now := time.Now()
		s.diskFullSince.Store(&now)
		s.cfg.Logger.Warn("the disk of the data directory is nearly full: free some space", "free_bytes", free, "needed_bytes", reserve, "data_dir", s.cfg.Dir.Path())
	case full && free >= reserve+margin/4:
		s.diskFullSince.Store(nil)
		s.cfg.Logger.Info("the disk of the data directory has enough free space again", "free_bytes", free)
	}
}

// unmapPeriodically releases the pages of both databases that this process has read.
// They would otherwise take hundreds of megabytes of memory on a node with a million
// leases.
func (s *Store) unmapPeriodically(ctx context.Context) {
	for range backoff.Ticks(ctx, s.cfg.idlePeriod(unmapEvery)) {
		if err := errors.Join(s.log.Unmap(), s.stateDB.Unmap()); err != nil {
			s.cfg.Logger.Debug("cannot release the memory of the databases", "error", err)
		}
	}
}

// maxSnapshotThreshold bounds how much log, in bytes, is written between two snapshots.
// A restart reads all of it.
const maxSnapshotThreshold = 1 << 30

// snapshotThreshold returns after how many bytes of new log the next snapshot is taken:
// SnapshotBytes, or half the size of the state if that is more. So copying the state
// never costs more than writing the log, unless the disk is too small for that.
func (s *Store) snapshotThreshold() uint64 {
	return s.thresholdFor(s.stateDB.Usage().Live, s.space.usable())
}

// thresholdFor is snapshotThreshold for a state of so many bytes.
func (s *Store) thresholdFor(state uint64, disk diskSize) uint64 {
	return min(max(s.cfg.SnapshotBytes, min(failpoint.Tuned("snapshot-half", state/2), maxSnapshotThreshold)), disk.maxSnapshotThreshold())
}

// snapshotWhenLogGrows takes a snapshot whenever the log has grown by
// snapshotThreshold, or when that frees space. Raft then removes the entries that the snapshot covers.
func (s *Store) snapshotWhenLogGrows(ctx context.Context) {
	var base, first uint64 // bytes appended, and last index, at the last snapshot
	first = s.cfg.Dir.SnapshotAtOpen().Index
	warnings := loglimit.New(repeatInterval, 1)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.logGrown:
		}
		size, last := s.log.Appended(), s.raft.LastIndex()
		if size-base < s.snapshotThreshold() && !s.snapshotFreesSpace() {
			continue
		}
		if err := s.snapshotAndCutLog(last - min(first, last)); err != nil {
			if suppressed, ok := warnings.Allow(""); ok {
				s.cfg.Logger.Warn("cannot take a snapshot: the log grows until one succeeds", "error", err, "suppressed", suppressed)
			}
			if !backoff.Sleep(ctx, retryCutting) {
				return
			}
			continue
		}
		base, first = size, last
	}
}

// snapshotAndCutLog takes a snapshot and keeps half of the entries since the last one
// in the log, so that a follower that lags by less needs no snapshot.
func (s *Store) snapshotAndCutLog(entries uint64) error {
	trailing := s.log.EntriesWithin(max(minTrailing, entries/2), s.trailingBytes())
	if err := s.reloadConfig(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing }); err != nil {
		return err
	}
	return s.Snapshot()
}

// Snapshot takes a snapshot now, and removes from the log what it covers. It returns
// nil if nothing was applied since the last snapshot.
func (s *Store) Snapshot() error {
	s.releaseLog()
	started := time.Now()
	err := s.awaitFuture("snapshot", s.raft.Snapshot())
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		s.cfg.Failing.Report(taskSnapshot, nil)
		return nil
	}
	s.cfg.Failing.Report(taskSnapshot, err)
	s.metrics.observeSnapshot(time.Since(started), err)
	s.measureFiles()
	notify.Wake(s.spaceFreed)
	return err
}
