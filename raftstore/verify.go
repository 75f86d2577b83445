package raftstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// ErrInUse is returned by OpenDir when another process holds the directory.
var ErrInUse = errors.New("data directory is in use by another process")

// DamageError is returned by OpenDir and Open for a file of the data directory that
// cannot be trusted. The file is left unchanged.
type DamageError struct {
	Path    string // of the file
	Problem string
	Remedy  string
	Err     error // the cause, may be nil
}

func (e *DamageError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%s: %s: %v; %s", e.Path, e.Problem, e.Err, e.Remedy)
	}
	return fmt.Sprintf("%s: %s; %s", e.Path, e.Problem, e.Remedy)
}

func (e *DamageError) Unwrap() error { return e.Err }

// remedyRejoin is the remedy that works for every loss of one node's disk.
const remedyRejoin = "put the file back as it was, or move the whole data directory away and start with an empty one: " +
	"the node then joins the cluster as a new member and copies the data from the others (a cluster of one needs its backup)"

// newDamageError returns a DamageError with the usual remedy.
func newDamageError(path, problem string, cause error) error {
	return &DamageError{Path: path, Problem: problem, Remedy: remedyRejoin, Err: cause}
}

// nameDamagedFile returns a DamageError with the path of the file, for an error that
// lacks it.
func nameDamagedFile(dir, name string, err error) error {
	if d, ok := errors.AsType[*DamageError](err); ok && d.Path != "" {
		return err
	}
	return newDamageError(filepath.Join(dir, name), "damaged", err)
}

// openFiles verifies the files of the directory, and then opens them.
func (d *Dir) openFiles() error {
	for _, name := range []string{logName, imageName, snapshotsName} {
		if err := checkPresent(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}
	if err := removeIncompleteSnapshots(d.path); err != nil {
		return err
	}
	snapshot, err := newestSnapshot(d.path)
	if err != nil {
		return err
	}
	if err := verifySnapshot(d.path, snapshot, d.node.ClusterID, d.node.Recovering); err != nil {
		return err
	}
	d.snapshot = snapshot
	logs := &logCheck{owner: d.node.owner(), internalEntries: make(map[uint64]struct{}), snapshot: snapshot.Index}
	state := &imageCheck{owner: d.node.owner()}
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

// checkPresent refuses a file that is missing or empty. bbolt would take an empty file
// for a new database.
func checkPresent(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return newDamageError(path, "missing, although other files of the node exist", nil)
	case err != nil:
		return err
	case !info.IsDir() && info.Size() == 0:
		return newDamageError(path, "the file is empty", nil)
	}
	return nil
}

// verifyDBs verifies both databases at the same time.
func (d *Dir) verifyDBs(logs *logCheck, state *imageCheck) error {
	var inLog, inImage error
	var checks sync.WaitGroup
	checks.Go(func() { inLog = boltfile.Verify(filepath.Join(d.path, logName), logs.visit, logs.finish) })
	checks.Go(func() { inImage = boltfile.Verify(filepath.Join(d.path, imageName), state.visit, state.finish) })
	checks.Wait()
	if inLog != nil {
		return nameDamagedFile(d.path, logName, inLog)
	}
	if inImage != nil {
		return nameDamagedFile(d.path, imageName, inImage)
	}
	return logs.readJournal(d.path)
}

// openDBs removes temporary files, opens both databases, and repairs what a crash has
// left half done.
func (d *Dir) openDBs(logs *logCheck, state *imageCheck) error {
	path := filepath.Join(d.path, imageName)
	if err := os.Remove(path + durable.TempSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err // the file is left from an installation that was interrupted
	}
	if err := removeSpools(d.path); err != nil {
		return err
	}
	err := boltfile.CatchPanic(func() error {
		logDB, _, err := boltfile.OpenGrowable(filepath.Join(d.path, logName))
		if err != nil {
			return fmt.Errorf("open %s: %w", logName, err)
		}
		d.log = newLogStore(logDB, logs, d.disk)
		stateDB, mapping, err := boltfile.OpenGrowable(path)
		if err != nil {
			return fmt.Errorf("open %s: %w", imageName, err)
		}
		d.image = newImage(path, stateDB, mapping, state.head, d.disk)
		return nil
	})
	if err != nil {
		return err
	}
	if err := d.log.reopenJournal(); err != nil {
		return fmt.Errorf("open %s: %w", journalName, err)
	}
	if err := d.undoInterruptedFounding(); err != nil {
		return err
	}
	if d.hadGap {
		return d.log.dropAfterGap()
	}
	return d.dropSupersededLog(logs)
}

// undoInterruptedFounding undoes a founding that was interrupted by a crash. Raft
// stores term 1 first, and then its first entry. With the term alone it believes that
// it has a cluster, and refuses to found one. Removing the term is safe: no leader was
// elected in it, and no vote was given.
func (d *Dir) undoInterruptedFounding() error {
	if d.snapshot.Index > 0 || !d.log.foundingInterrupted() {
		return nil
	}
	return d.log.Set([]byte(raftfix.KeyCurrentTerm), nil)
}

// dropSupersededLog completes the installation of a snapshot. A crash interrupted it
// before Raft could remove the entries that the snapshot replaces.
func (d *Dir) dropSupersededLog(logs *logCheck) error {
	if logs.isSuperseded(d.snapshot) {
		return d.log.DeleteRange(logs.head.First, logs.head.Last)
	}
	return nil
}

// checkConsistent checks that the log, the image and the snapshots belong together.
// Each is valid by itself, but one may be an older copy that was put back, or entries
// between them may be missing.
//
// An image that is older than the newest snapshot is no damage. A crash interrupted the
// installation of that snapshot, and Open completes it.
func (d *Dir) checkConsistent(logs *logCheck, state *imageCheck) error {
	dir, s := d.path, d.snapshot
	last := max(logs.head.Last, s.Index)
	if logs.isSuperseded(s) {
		last = s.Index
	}
	switch {
	case logs.head.First > s.Index+1 && !d.hadGap:
		return newDamageError(filepath.Join(dir, snapshotsName), fmt.Sprintf(
			"a snapshot is missing: the log begins at entry %d, the newest snapshot ends at %d", logs.head.First, s.Index), nil)
	case state.head.Index > last && logs.head.JournalGeneration() != 0:
		return newDamageError(filepath.Join(dir, logName), fmt.Sprintf(
			"this file or %s is older than %s: the log ends at entry %d, not at %d or later", journalName, imageName, last, state.head.Index), nil)
	case state.head.Index > last:
		return newDamageError(filepath.Join(dir, logName), fmt.Sprintf(
			"older than %s: it ends at entry %d, not at %d or later", imageName, last, state.head.Index), nil)
	case logs.currentTerm() < s.Term:
		return newDamageError(filepath.Join(dir, logName), fmt.Sprintf(
			"older than the newest snapshot: its term is %d, not %d or later", logs.currentTerm(), s.Term), nil)
	}
	return nil
}
