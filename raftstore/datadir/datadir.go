// Package datadir creates, locks, verifies and opens the data directory of a node.
//
// The directory holds raft.db (Raft's log, term and vote), raft.journal (the newest entries), state.db
// (the state DB), snapshots/, node.json (the [Identity] of the node) and a few small files with one
// fact each, such as its [Origin].
//
// A directory in which a file is missing, empty, truncated, damaged or from another node is refused,
// with the name of the file and a remedy ([damage.Error]). [Open] repairs what a crash has left half
// done. Package raftstore runs Raft on the open directory.
package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// Names of files in a data directory.
const (
	// NodeFileName is the file with the identity. A directory without it was never used.
	NodeFileName = "node.json"

	logName     = raftlog.FileName
	journalName = raftlog.JournalName
)

// dataFiles lists all that a data directory may hold besides node.json and temporary files.
var dataFiles = []string{logName, journalName, statedb.FileName, snapshots.DirName, caughtUpName, appliedName, originName, seatsName, securedName}

// ErrInUse is returned by Open when another process holds the directory.
var ErrInUse = errors.New("data directory is in use by another process")

// Dir is an open and verified data directory. No other process can use it until Close.
type Dir struct {
	path      string
	lock      io.Closer
	disk      *watchdog.Watchdog
	log       *raftlog.Store
	stateDB   *statedb.DB
	snapshot  raft.SnapshotMeta // see SnapshotAtOpen
	applied   AppliedNote
	hadGap    bool // see hasReinstallGap
	closeOnce sync.Once
	closeErr  error

	mu   sync.Mutex // guards node, and is held while node.json is written
	node nodeFile
}

// Open opens the data directory of a node. If the directory is missing or empty,
// Open creates it durably. Otherwise it verifies every file, and returns a
// *damage.Error for one that cannot be trusted. It returns ErrInUse at once if another
// process holds the directory.
func Open(path, node string) (*Dir, error) {
	if node == "" {
		return nil, errors.New("open data directory: the node id is empty")
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	if err := durable.MakeDir(path); err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}

	lock, err := disk.Lock(path)
	if errors.Is(err, disk.ErrLocked) {
		return nil, fmt.Errorf("%w: %s; stop that process or choose another --data-dir", ErrInUse, path)
	}
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}

	d := &Dir{path: path, lock: lock, disk: watchdog.New()}
	if err := d.open(node); err != nil {
		return nil, errors.Join(explainPermission(err, path), d.Close())
	}
	return d, nil
}

// explainPermission replaces the remedy for a file that is not damaged, only inaccessible.
func explainPermission(err error, dir string) error {
	cause, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(cause, fs.ErrPermission) {
		return err
	}

	remedy := fmt.Sprintf("run rollcall as the owner of the data directory, or give the directory to this user: chown -R %d %s", os.Geteuid(), dir)
	if _, ok := errors.AsType[*damage.Error](err); ok {
		return &damage.Error{Path: cause.Path, Problem: "cannot be opened", Remedy: remedy, Err: cause.Err}
	}
	return fmt.Errorf("%w; %s", err, remedy)
}

// open reads node.json, completes a directory whose creation was interrupted, and opens
// the files. It refuses the directory of another node.
func (d *Dir) open(node string) error {
	f, err := ensureNodeFile(d.path, node)
	if err != nil {
		return fmt.Errorf("open data directory: %w", err)
	}
	if f.Node != node {
		return &damage.Error{
			Path:    filepath.Join(d.path, NodeFileName),
			Problem: fmt.Sprintf("belongs to node %q, not %q", f.Node, node),
			Remedy:  fmt.Sprintf("start with --node-id %s or choose another --data-dir", f.Node),
		}
	}

	if !f.Complete {
		disk.SyncParents(d.path)
		if err := completeDir(d.path, &f); err != nil {
			return err
		}
	}
	d.node = f
	return d.openFiles()
}

// Path returns the absolute path of the directory.
func (d *Dir) Path() string { return d.path }

// Log returns Raft's log, term and vote. Close closes it.
func (d *Dir) Log() *raftlog.Store { return d.log }

// StateDB returns the state DB. Close closes it.
func (d *Dir) StateDB() *statedb.DB { return d.stateDB }

// Disk returns the watchdog that times the calls to the disk.
func (d *Dir) Disk() *watchdog.Watchdog { return d.disk }

// SnapshotAtOpen returns the newest snapshot that Open has found; zero if there was none.
func (d *Dir) SnapshotAtOpen() raft.SnapshotMeta { return d.snapshot }

// HadGap reports whether Open has dropped the entries after a gap in the log, which the leader must
// send again.
func (d *Dir) HadGap() bool { return d.hadGap }

// Inject sets a function that runs before each call to the disk, with the name of the
// operation. The function may block, and its error becomes the error of the call. A nil
// function ends the injection. Only tests use it.
func (d *Dir) Inject(f func(op string) error) { d.disk.Inject(f) }

// writeFile durably replaces a small file of the directory.
func (d *Dir) writeFile(name string, content []byte) error {
	err := d.disk.WriteInBackground("write "+name, func() error {
		return durable.ReplaceFile(filepath.Join(d.path, name), content)
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// Fresh says whether the directory has no Raft state: the node has neither bootstrapped nor
// joined a cluster.
func (d *Dir) Fresh() bool {
	_, last := d.log.Bounds()
	term, _ := d.log.GetUint64([]byte(raftfix.KeyCurrentTerm))
	return last == 0 && term == 0 && d.snapshot.Index == 0
}

// Close closes the files and releases the directory. A second Close does nothing.
func (d *Dir) Close() error {
	d.closeOnce.Do(func() { d.closeErr = d.close() })
	return d.closeErr
}

// close closes the databases first, and releases the lock on the directory last.
func (d *Dir) close() error {
	d.applied.file.Close()

	var errs []error
	if d.log != nil {
		errs = append(errs, d.log.Close())
	}
	if d.stateDB != nil {
		errs = append(errs, d.stateDB.Close(), restoreOwner(d.path))
	}
	return errors.Join(append(errs, d.lock.Close())...)
}
