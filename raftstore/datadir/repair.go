package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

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
	if err := d.undoInterruptedBootstrap(); err != nil {
		return err
	}
	if d.hadGap {
		return d.log.DropAfterGap()
	}
	return d.dropSupersededLog(logs)
}

// undoInterruptedBootstrap undoes a bootstrap that was interrupted by a crash. Raft
// stores term 1 first, and then its first entry. With the term alone it believes that
// it has a cluster, and refuses to bootstrap one. Removing the term is safe: no leader was
// elected in it, and no vote was given.
func (d *Dir) undoInterruptedBootstrap() error {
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
