package raftstore

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// Identity names a node.
type Identity struct {
	// Node is the node id, which the operator chooses.
	Node string
	// Incarnation is created with the data directory: 16 random hexadecimal digits. A
	// node whose disk was wiped gets another incarnation. It is then another Raft server
	// and cannot vote a second time as the old one.
	Incarnation string
	// ClusterID is "" until the node belongs to a cluster. After that it never changes.
	ClusterID string
}

// ServerID returns the raft.ServerID of this node: "n1/0123456789abcdef".
func (i Identity) ServerID() string { return i.Node + "/" + i.Incarnation }

// Promise is a durable promise of a node to found a cluster with one founder, and with
// no other. The zero value is no promise.
type Promise struct {
	Founder   string `json:"founder,omitempty"` // server id of the founder
	ClusterID string `json:"cluster_id,omitempty"`
	Abandoned bool   `json:"abandoned,omitempty"`
}

func newIncarnation() string {
	var b [8]byte
	rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b[:])
}

// Names of files in a data directory.
const (
	nodeName    = "node.json"
	logName     = raftlog.FileName
	journalName = raftlog.JournalName
)

// Dir is an open and verified data directory. No other process can use it until Close.
type Dir struct {
	path    string
	lock    io.Closer
	disk    *watchdog.Watchdog
	log     *raftlog.Store
	stateDB *statedb.DB
	// snapshot is the newest snapshot that was found at the start; zero if there was
	// none.
	snapshot  raft.SnapshotMeta
	applied   appliedNote
	hadGap    bool // see hasReinstallGap
	closeOnce sync.Once
	closeErr  error

	mu   sync.Mutex // guards node, and is held while node.json is written
	node nodeFile
}

// OpenDir opens the data directory of a node. If the directory is missing or empty,
// OpenDir creates it durably. Otherwise it verifies every file, and returns a
// *damage.Error for one that cannot be trusted. It returns ErrInUse at once if another
// process holds the directory.
func OpenDir(path, node string) (*Dir, error) {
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
			Path:    filepath.Join(d.path, nodeName),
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

// Inject sets a function that runs before each call to the disk, with the name of the
// operation. The function may block, and its error becomes the error of the call. A nil
// function ends the injection. Only tests use it.
func (d *Dir) Inject(f func(op string) error) { d.disk.Inject(f) }

// Identity returns the identity of the node.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Identity{Node: d.node.Node, Incarnation: d.node.Incarnation, ClusterID: d.node.ClusterID}
}

// SetCluster stores durably to which cluster the node belongs. It fails if the node
// belongs to another cluster already.
func (d *Dir) SetCluster(id string) error {
	return d.update(func(f *nodeFile) error {
		if f.ClusterID != "" && f.ClusterID != id {
			return fmt.Errorf("node belongs to cluster %s already, not to %s", f.ClusterID, id)
		}
		f.ClusterID = id
		return nil
	})
}

// Rules returns the rules level of the state.
func (d *Dir) Rules() uint32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.Rules
}

// journalRules is the rules level from which there is a journal. Releases that would
// overlook the journal refuse a directory of this level.
const journalRules = 3

// setRules stores durably the rules level of the state, so that a program that does not
// know this level refuses the directory. A journal exists only while the stored level is at
// least journalRules.
func (d *Dir) setRules(level uint32) error {
	if level < journalRules {
		if err := d.log.RemoveJournal(); err != nil {
			return err
		}
	}
	err := d.update(func(f *nodeFile) error {
		f.Format, f.Rules = nodeFormatRules, level
		return nil
	})
	d.log.WantJournal(d.Rules() >= journalRules)
	return err
}

// Promise returns the last promise of this node.
func (d *Dir) Promise() Promise {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.Promise
}

// SetPromise stores a promise durably. The caller decides whether the node may make it.
func (d *Dir) SetPromise(p Promise) error {
	return d.update(func(f *nodeFile) error {
		f.Promise = p
		return nil
	})
}

// update changes node.json on disk first, and then in memory.
func (d *Dir) update(change func(*nodeFile) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.node
	if err := change(&f); err != nil {
		return err
	}
	if f == d.node {
		return nil
	}
	if err := d.disk.WriteInBackground("write "+nodeName, func() error { return f.write(d.path) }); err != nil {
		return err
	}
	d.node = f
	return nil
}

// writeFile durably replaces a small file of the directory.
func (d *Dir) writeFile(name string, content []byte) error {
	err := d.disk.WriteInBackground("write "+name, func() error { return durable.ReplaceFile(filepath.Join(d.path, name), content) })
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// Fresh says whether the directory has no Raft state: the node has neither founded nor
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

// A directory is created in an order that survives a crash at any point. First
// node.json is written with complete set to false. Then each file is written under a
// temporary name, synced and renamed. Last, node.json is written with complete set to
// true. At the next start, missing files are created only if complete is false.

// ensureNodeFile returns the content of node.json. On the first start it creates the
// file.
func ensureNodeFile(dir, node string) (nodeFile, error) {
	f, err := readNodeFile(dir)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	if err := checkEmptyDir(dir); err != nil {
		return f, err
	}
	f = nodeFile{Format: nodeFormat, Node: node, Incarnation: newIncarnation()}
	return f, f.write(dir)
}

// dataFiles lists all that a data directory may hold besides node.json and temporary files.
var dataFiles = []string{logName, journalName, statedb.FileName, snapshots.DirName, caughtUpName, appliedName, originName, seatsName, securedName}

// checkEmptyDir refuses a directory that has no node.json but other files.
func checkEmptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		switch {
		case slices.Contains(dataFiles, name):
			return damage.New(filepath.Join(dir, nodeName), "missing, although there is a "+name, nil)
		case strings.HasPrefix(name, "."), strings.HasSuffix(name, durable.TempSuffix), name == "lost+found":
		default:
			return &damage.Error{
				Path: dir, Problem: "contains a file that does not belong to rollcall: " + name,
				Remedy: "choose an empty or a new directory with --data-dir",
			}
		}
	}
	return nil
}

// completeDir creates the missing files of a directory whose creation was interrupted.
func completeDir(dir string, f *nodeFile) error {
	for _, step := range creationSteps(dir, f) {
		if err := step(); err != nil {
			return fmt.Errorf("make data directory: %w", err)
		}
		failpoint.At("creation", "done")
	}
	return nil
}

// creationSteps returns the steps that create the files. Each step does nothing if it
// was done before.
func creationSteps(dir string, f *nodeFile) []func() error {
	return []func() error{
		func() error { return raftlog.Create(dir, f.owner()) },
		func() error { return statedb.Create(dir, f.owner()) },
		func() error { return durable.MakeDir(filepath.Join(dir, snapshots.DirName)) },
		func() error {
			f.Complete = true
			return f.write(dir)
		},
	}
}
