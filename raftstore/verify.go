package raftstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/journal"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

// ErrInUse is returned by OpenDir when another process holds the directory.
var ErrInUse = errors.New("data directory is in use by another process")

// openFiles verifies the files of the directory, and then opens them.
func (d *Dir) openFiles() error {
	for _, name := range []string{logName, statedb.FileName, snapshots.DirName} {
		if err := damage.CheckPresent(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}
	if err := snapshots.RemoveIncomplete(d.path); err != nil {
		return err
	}
	snapshot, err := snapshots.Newest(d.path)
	if err != nil {
		return err
	}
	if err := snapshots.Verify(d.path, snapshot, d.node.ClusterID, d.node.Recovering); err != nil {
		return err
	}
	d.snapshot = snapshot
	logs := raftlog.NewCheck(d.node.owner(), snapshot.Index)
	state := statedb.NewCheck(d.node.owner())
	if err := d.verifyDBs(logs, state); err != nil {
		return err
	}
	d.hadGap = hasReinstallGap(d.path, logs, state, snapshot)
	if err := d.checkConsistent(logs, state); err != nil {
		return err
	}
	if err := d.syncFiles(); err != nil {
		return err
	}
	return d.openDBs(logs, state)
}

// verifyDBs verifies both databases at the same time.
func (d *Dir) verifyDBs(logs *raftlog.Check, state *statedb.Check) error {
	var inLog, inState error
	var checks sync.WaitGroup
	checks.Go(func() { inLog = boltfile.Verify(filepath.Join(d.path, logName), logs.Visit, logs.Finish) })
	checks.Go(func() { inState = boltfile.Verify(filepath.Join(d.path, statedb.FileName), state.Visit, state.Finish) })
	checks.Wait()
	if inLog != nil {
		return damage.InFile(d.path, logName, inLog)
	}
	if inState != nil {
		return damage.InFile(d.path, statedb.FileName, inState)
	}
	return verifyJournal(d.path, logs)
}

// verifyJournal verifies the journal, if raft.db has one, and adds its entries to logs.
func verifyJournal(dir string, logs *raftlog.Check) error {
	if logs.Head.JournalGeneration() == 0 {
		return nil
	}
	if err := damage.CheckPresent(filepath.Join(dir, journalName)); err != nil {
		return err
	}
	switch err := logs.ReadJournal(dir); {
	case errors.Is(err, journal.ErrNewer):
		return damage.New(filepath.Join(dir, logName), "older than "+journalName, nil)
	case err != nil:
		return damage.InFile(dir, journalName, err)
	}
	return nil
}

// openDBs removes temporary files, opens both databases, and repairs what a crash has
// left half done.
func (d *Dir) openDBs(logs *raftlog.Check, state *statedb.Check) error {
	path := filepath.Join(d.path, statedb.FileName)
	if err := os.Remove(path + durable.TempSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err // the file is left from an installation that was interrupted
	}
	if err := durable.RemoveSpools(d.path); err != nil {
		return err
	}
	err := boltfile.CatchPanic(func() error {
		logDB, _, err := boltfile.OpenGrowable(filepath.Join(d.path, logName))
		if err != nil {
			return fmt.Errorf("open %s: %w", logName, err)
		}
		d.log = raftlog.New(logDB, logs, d.disk)
		d.stateDB, err = statedb.Open(path, state.Head(), d.disk)
		if err != nil {
			return fmt.Errorf("open %s: %w", statedb.FileName, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := d.log.ReopenJournal(); err != nil {
		return fmt.Errorf("open %s: %w", journalName, err)
	}
	if err := d.undoInterruptedFounding(); err != nil {
		return err
	}
	if d.hadGap {
		return d.log.DropAfterGap()
	}
	return d.dropSupersededLog(logs)
}

// undoInterruptedFounding undoes a founding that was interrupted by a crash. Raft
// stores term 1 first, and then its first entry. With the term alone it believes that
// it has a cluster, and refuses to found one. Removing the term is safe: no leader was
// elected in it, and no vote was given.
func (d *Dir) undoInterruptedFounding() error {
	if d.snapshot.Index > 0 || !d.log.BootstrapInterrupted() {
		return nil
	}
	return d.log.Set([]byte(raftfix.KeyCurrentTerm), nil)
}

// dropSupersededLog completes the installation of a snapshot. A crash interrupted it
// before Raft could remove the entries that the snapshot replaces.
func (d *Dir) dropSupersededLog(logs *raftlog.Check) error {
	if logs.IsSuperseded(d.snapshot) {
		return d.log.DeleteRange(logs.Head.First, logs.Head.Last)
	}
	return nil
}

// checkConsistent checks that the log, the state DB and the snapshots belong together.
// Each is valid by itself, but one may be an older copy that was put back, or entries
// between them may be missing.
//
// A state DB that is older than the newest snapshot is no damage. A crash interrupted the
// installation of that snapshot, and Open completes it.
func (d *Dir) checkConsistent(logs *raftlog.Check, state *statedb.Check) error {
	dir, s := d.path, d.snapshot
	last := max(logs.Head.Last, s.Index)
	if logs.IsSuperseded(s) {
		last = s.Index
	}
	switch {
	case logs.Head.First > s.Index+1 && !d.hadGap:
		return damage.New(filepath.Join(dir, snapshots.DirName), fmt.Sprintf(
			"a snapshot is missing: the log begins at entry %d, the newest snapshot ends at %d", logs.Head.First, s.Index), nil)
	case state.Head().Index > last && logs.Head.JournalGeneration() != 0:
		return damage.New(filepath.Join(dir, logName), fmt.Sprintf(
			"this file or %s is older than %s: the log ends at entry %d, not at %d or later", journalName, statedb.FileName, last, state.Head().Index), nil)
	case state.Head().Index > last:
		return damage.New(filepath.Join(dir, logName), fmt.Sprintf(
			"older than %s: it ends at entry %d, not at %d or later", statedb.FileName, last, state.Head().Index), nil)
	case logs.CurrentTerm() < s.Term:
		return damage.New(filepath.Join(dir, logName), fmt.Sprintf(
			"older than the newest snapshot: its term is %d, not %d or later", logs.CurrentTerm(), s.Term), nil)
	}
	return nil
}

// hasReinstallGap recognizes the directory of a follower that, under an earlier release,
// installed the same snapshot twice and so lost the entries between that snapshot and its
// log. The leader can send them again.
//
// A deleted snapshot leaves a gap, too, but with a state.db that is newer than the
// remaining snapshot. That directory is refused.
func hasReinstallGap(dir string, logs *raftlog.Check, state *statedb.Check, s raft.SnapshotMeta) bool {
	if logs.Head.First <= s.Index+1 || state.Head().Index > s.Index || len(s.Configuration.Servers) < 2 {
		return false
	}
	return snapshots.HasDuplicate(dir, s)
}
