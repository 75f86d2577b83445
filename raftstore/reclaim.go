package raftstore

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

const (
	// logReuseWithin is how soon the log must fill its free pages again for them to stay. A busy
	// log frees and fills most of its file between any two snapshots.
	logReuseWithin  = 10 * time.Minute
	retryCompaction = time.Minute
)

var compactionTask = failing.Task{
	Name:    "compaction",
	Problem: "cannot compact a database, so its free pages do not return to the file system",
	Cure:    "if the disk lacks space, enlarge it or delete other files from it; if a record is damaged, replace the node",
	Grace:   time.Minute,
}

// overtakenTask is compactionTask while writes overtake every attempt, as a burst may for a while.
var overtakenTask = failing.Task{
	Name: compactionTask.Name, Problem: compactionTask.Problem, Grace: 10 * time.Minute,
	Cure: "give the node a faster disk, or write less for a while",
}

// reclaimSpace returns the space of deleted records and entries to the file system.
func (s *Store) reclaimSpace(ctx context.Context) {
	if runtime.GOOS == "windows" { // an open file cannot be replaced
		return
	}
	period, appended := s.cfg.idlePeriod(spaceCheckEvery), s.log.Appended()
	warnings := loglimit.New(repeatInterval, 1)
	for backoff.Sleep(ctx, period) {
		before := appended
		appended = s.log.Appended()
		err := s.reclaimOnce(ctx, (appended-before)*uint64(logReuseWithin/period))
		if err == nil || ctx.Err() != nil {
			continue
		}
		if suppressed, ok := warnings.Allow(""); ok {
			s.cfg.Logger.Warn("cannot compact a database, so its free space does not return to the file system", "error", err, "suppressed", suppressed)
		}
		if !errors.Is(err, ErrNoRoom) { // the attempt may have copied gigabytes
			backoff.Sleep(ctx, retryCompaction)
		}
	}
}

// reclaimOnce compacts the databases that need it, and asks for a snapshot if that frees space.
// The log is expected to need logReuse bytes soon.
func (s *Store) reclaimOnce(ctx context.Context, logReuse uint64) error {
	space, known := s.StateSpace()
	slack := s.space.diskSize().slack()
	var inState, inLog error
	if s.stateDB.Usage().Reclaimable(slack, known && space.Used >= space.Capacity) > 0 {
		inState = s.compact(statedb.FileName, func() error { return s.stateDB.Compact(ctx, s.checkFits) })
	}
	if s.snapshotFreesSpace() {
		notify.Wake(s.logGrown)
	}
	log, short := s.log.Usage(), s.FreeSpaceLow()
	if free := log.Reclaimable(slack, short); free > logReuse || free > 0 && (short || log.Size > logCopies*s.snapshotThreshold()) {
		inLog = s.compact(raftlog.FileName, func() error { return s.log.Compact(ctx, s.checkFits) })
	}
	return errors.Join(s.reportCompaction(statedb.FileName, inState), s.reportCompaction(raftlog.FileName, inLog))
}

// reportCompaction reports the result of compact, and returns it unless the next attempt may follow at once.
func (s *Store) reportCompaction(name string, err error) error {
	if errors.Is(err, boltfile.ErrOvertaken) {
		s.cfg.Failing.Report(overtakenTask.For(name), err)
		return nil
	}
	return s.cfg.Failing.Track(compactionTask.For(name), err)
}

// compact runs the compaction of a file, and records its result. It returns boltfile.ErrOvertaken for
// every attempt that a change of the file has ended.
func (s *Store) compact(name string, run func() error) error {
	started := time.Now()
	err := run()
	if errors.Is(err, boltfile.ErrOvertaken) || errors.Is(err, statedb.ErrReplaced) || errors.Is(err, statedb.ErrOutgrown) {
		s.cfg.Logger.Debug("a compaction was abandoned", "file", name, "error", err)
		return boltfile.ErrOvertaken
	}
	s.metrics.observeCompaction(name, err)
	if err != nil {
		return fmt.Errorf("compact %s: %w", name, err)
	}
	s.cfg.Logger.Info("compacted a database", "file", name, "took", time.Since(started).Round(time.Millisecond))
	notify.Wake(s.spaceFreed)
	return nil
}

// snapshotFreesSpace reports whether a snapshot is worth taking although the log has not grown.
func (s *Store) snapshotFreesSpace() bool {
	if s.snapshotIsOversized() {
		return true
	}
	if !s.space.logOvergrown.Load() {
		return false
	}
	s.releaseLog()
	return !s.log.KeepsEntries()
}

// releaseLog stops keeping entries for the followers to which this node sends nothing any more: those
// that were removed, and all of a term in which it has stopped leading. It also gives up a follower
// without a vote before the entries that are kept for it take the space for mail.
func (s *Store) releaseLog() {
	servers, err := s.Servers()
	space, _ := s.StateSpace()
	s.log.ReleaseFunc(func(id raft.ServerID, term, grown uint64) bool {
		i := slices.IndexFunc(servers, func(m Server) bool { return m.ID == string(id) })
		costly := space.Used >= space.Capacity/2 && grown > s.space.usable().maxSnapshotThreshold()
		return err == nil && (i < 0 || costly && !servers[i].Voter) || !s.leaderships.leadsIn(term)
	})
}

// snapshotIsOversized reports whether the state has shrunk to less than half of the snapshot. A
// new snapshot then frees the space of the old one, and of the log that filled it.
func (s *Store) snapshotIsOversized() bool {
	return s.space.snapshot.Load() > 2*s.stateDB.Usage().Live+s.space.diskSize().slack()
}

// trailingBytes bounds the log that stays after a snapshot. A count of entries alone may keep
// gigabytes of mail.
func (s *Store) trailingBytes() uint64 {
	bytes := s.snapshotThreshold()
	if s.snapshotIsOversized() { // a follower that lags by more is served faster by the new snapshot
		bytes = min(bytes, s.stateDB.Usage().Live/2)
	}
	return max(bytes, s.space.diskSize().slack())
}
