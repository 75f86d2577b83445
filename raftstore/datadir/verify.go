package datadir

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/journal"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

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

// checkConsistent checks that the log, the state DB and the snapshots belong together.
// Each is valid by itself, but one may be an older copy that was put back, or entries
// between them may be missing.
//
// A state DB that is older than the newest snapshot is no damage. A crash interrupted the
// installation of that snapshot, and raftstore.Open completes it.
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
