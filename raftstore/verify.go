package raftstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/raftstore/pages"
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
	"the node then joins the cluster as new and gets everything from the others (a cluster of one needs its backup)"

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

// catchPanic calls f and turns two kinds of panics into errors: those of bbolt for a
// malformed file, and faults in the memory mapping.
func catchPanic(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errCorrupt, p)
		}
	}()
	return f()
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
		return newDamageError(path, "emptied", nil)
	}
	return nil
}

// verifyDBs verifies both databases at the same time.
func (d *Dir) verifyDBs(logs *logCheck, state *imageCheck) error {
	var inLog, inImage error
	var checks sync.WaitGroup
	checks.Go(func() { inLog = verifyFile(filepath.Join(d.path, logName), logs.visit, logs.finish) })
	checks.Go(func() { inImage = verifyFile(filepath.Join(d.path, imageName), state.visit, state.finish) })
	checks.Wait()
	if inLog != nil {
		return nameDamagedFile(d.path, logName, inLog)
	}
	if inImage != nil {
		return nameDamagedFile(d.path, imageName, inImage)
	}
	return logs.readJournal(d.path)
}

// verifyFile verifies a database without bbolt.
func verifyFile(path string, visit pages.Visitor, finish func() error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := pages.Verify(f, info.Size(), visit); err != nil {
		return err
	}
	return finish()
}

// openDBs removes temporary files, opens both databases, and repairs what a crash has
// left half done.
func (d *Dir) openDBs(logs *logCheck, state *imageCheck) error {
	path := filepath.Join(d.path, imageName)
	if err := os.Remove(path + temporary); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err // the file is left from an installation that was interrupted
	}
	if err := removeSpools(d.path); err != nil {
		return err
	}
	err := catchPanic(func() error {
		logDB, _, err := openWithRoom(filepath.Join(d.path, logName))
		if err != nil {
			return fmt.Errorf("open %s: %w", logName, err)
		}
		d.log = newLogStore(logDB, logs, d.disk)
		stateDB, mapping, err := openWithRoom(path)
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
	return d.log.Set([]byte(keyCurrentTerm), nil)
}

// dropSupersededLog completes the installation of a snapshot. A crash interrupted it
// before Raft could remove the entries that the snapshot replaces.
func (d *Dir) dropSupersededLog(logs *logCheck) error {
	if logs.isSuperseded(d.snapshot) {
		return d.log.DeleteRange(logs.head.first, logs.head.last)
	}
	return nil
}

// decodeOwnedHead decodes the head of a file, and checks that it is the only one and
// that this node owns the file.
func decodeOwnedHead[H interface{ owner() fileOwner }](key, value []byte, found bool, own fileOwner, decode func([]byte) (H, error)) (bool, H, error) {
	h, err := decode(value)
	switch {
	case err != nil:
		return false, h, err
	case found || !bytes.Equal(key, headKey):
		return false, h, errors.New("there is more than one head record")
	case h.owner() != own:
		m := h.owner()
		return false, h, fmt.Errorf("foreign: it belongs to node %s/%s, not to %s/%s", m.node, m.incarnation, own.node, own.incarnation)
	}
	return true, h, nil
}

// checkConsistent checks that the log, the image and the snapshots belong together.
// Each is valid by itself, but one may be an older copy that was put back, or entries
// between them may be missing.
//
// An image that is older than the newest snapshot is no damage. A crash interrupted the
// installation of that snapshot, and Open completes it.
func (d *Dir) checkConsistent(logs *logCheck, state *imageCheck) error {
	dir, s := d.path, d.snapshot
	last := max(logs.head.last, s.Index)
	if logs.isSuperseded(s) {
		last = s.Index
	}
	switch {
	case logs.head.first > s.Index+1 && !d.hadGap:
		return newDamageError(filepath.Join(dir, snapshotsName), fmt.Sprintf(
			"a snapshot is missing: the log begins at entry %d, the newest snapshot ends at %d", logs.head.first, s.Index), nil)
	case state.head.index > last && logs.head.journalGeneration() != 0:
		return newDamageError(filepath.Join(dir, logName), fmt.Sprintf(
			"this file or %s is older than %s: the log ends at entry %d, not at %d or later", journalName, imageName, last, state.head.index), nil)
	case state.head.index > last:
		return newDamageError(filepath.Join(dir, logName), fmt.Sprintf(
			"older than %s: it ends at entry %d, not at %d or later", imageName, last, state.head.index), nil)
	case logs.currentTerm() < s.Term:
		return newDamageError(filepath.Join(dir, logName), fmt.Sprintf(
			"older than the newest snapshot: its term is %d, not %d or later", logs.currentTerm(), s.Term), nil)
	}
	return nil
}

// openSnapshots opens Raft's store for the snapshots in the directory.
func openSnapshots(dir string, logger hclog.Logger) (*raft.FileSnapshotStore, error) {
	return raft.NewFileSnapshotStoreWithLogger(dir, retainSnapshots, logger)
}

// newestSnapshot returns the metadata of the newest snapshot; zero if there is none.
func newestSnapshot(dir string) (raft.SnapshotMeta, error) {
	path := filepath.Join(dir, snapshotsName)
	name, index, term, err := newestSnapshotName(path)
	if err != nil || name == "" {
		return raft.SnapshotMeta{}, err
	}
	store, err := openSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	list, err := store.List()
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	if len(list) == 0 || list[0].ID != name || list[0].Index != index || list[0].Term != term {
		return raft.SnapshotMeta{}, newDamageError(filepath.Join(path, name), "its meta.json is missing or damaged", nil)
	}
	return *list[0], checkPresent(filepath.Join(path, name, "state.bin"))
}

// verifySnapshot verifies the header and the size of the newest snapshot, and the
// checksum of its metadata. Open verifies the copy of state.db in it, which a recovery
// can do without.
func verifySnapshot(dir string, s raft.SnapshotMeta, clusterID, former string) error {
	if s.Index == 0 {
		return nil
	}
	path := filepath.Join(dir, snapshotsName, s.ID)
	if err := verifyMetaChecksum(path); err != nil {
		return newDamageError(path, "damaged", err)
	}
	f, err := os.Open(filepath.Join(path, "state.bin"))
	if err != nil {
		return err
	}
	defer f.Close()
	h, err := readHeader(f)
	switch {
	case err != nil:
		return newDamageError(path, "damaged", err)
	case h.Index > s.Index || h.Length+uint64(len(h.append(nil)))+crc32.Size != uint64(s.Size):
		return newDamageError(path, "damaged: its header or size does not match its meta.json", nil)
	case clusterID != "" && h.ClusterID != "" && h.ClusterID != clusterID && h.ClusterID != former:
		return newDamageError(path, fmt.Sprintf("foreign: it belongs to cluster %s, not to %s", h.ClusterID, clusterID), nil)
	}
	info, err := f.Stat()
	if err == nil && info.Size() != s.Size {
		err = newDamageError(path, fmt.Sprintf("truncated: it has %d of %d bytes", info.Size(), s.Size), nil)
	}
	return err
}

// removeIncompleteSnapshots removes the snapshots that a crash has interrupted.
func removeIncompleteSnapshots(dir string) error {
	path := filepath.Join(dir, snapshotsName)
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, e.Name())))
		}
	}
	return err
}

// newestSnapshotName finds the newest snapshot by the names of the directories
// (term-index-milliseconds).
func newestSnapshotName(path string) (name string, index, term uint64, err error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return "", 0, 0, err
	}
	for _, e := range entries {
		t, i, ok := parseSnapshotName(e.Name())
		// Raft has the same order: term, index, name.
		if ok && cmp.Or(cmp.Compare(t, term), cmp.Compare(i, index), cmp.Compare(e.Name(), name)) > 0 {
			name, index, term = e.Name(), i, t
		}
	}
	return name, index, term, nil
}

func parseSnapshotName(name string) (term, index uint64, ok bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 3 {
		return 0, 0, false
	}
	term, err1 := strconv.ParseUint(parts[0], 10, 64)
	index, err2 := strconv.ParseUint(parts[1], 10, 64)
	_, err3 := strconv.ParseUint(parts[2], 10, 64)
	return term, index, errors.Join(err1, err2, err3) == nil
}

// logCheck verifies the records of raft.db, and collects what is needed to open it.
type logCheck struct {
	owner    fileOwner
	snapshot uint64 // index of the newest snapshot

	found           bool
	head            logHead
	next            uint64 // index of the next entry
	record          []byte // the pieces of the next entry so far
	pieces          uint32 // number of these pieces
	count           uint64
	bytes           uint64 // size of the records after the snapshot
	snapshotTerm    uint64 // term of the entry at the index snapshot; 0 if the log does not have it
	internalEntries map[uint64]struct{}
	journaled       [][]byte // the records of the entries in the journal
}

func (c *logCheck) visit(bucket string, key, value []byte) (err error) {
	switch bucket {
	case headBucket:
		c.found, c.head, err = decodeOwnedHead(key, value, c.found, c.owner, decodeLogHead)
		c.next = c.head.first
		return err
	case logBucket:
		return c.visitPiece(key, value)
	}
	return fmt.Errorf("unknown bucket %q", bucket)
}

// visitPiece verifies the next piece of an entry.
func (c *logCheck) visitPiece(key, piece []byte) error {
	if !c.isNextPiece(key) {
		return fmt.Errorf("entry %d of %d to %d is missing or incomplete", c.next, c.head.first, c.head.last)
	}
	c.record = append(c.record, piece...)
	c.pieces++
	if len(piece) == logPiece {
		return nil
	}
	err := c.visitRecord(c.record)
	c.record, c.pieces = c.record[:0], 0
	return err
}

// isNextPiece says whether the key is that of the next piece.
func (c *logCheck) isNextPiece(key []byte) bool {
	return c.next <= c.head.last && bytes.Equal(key, pieceKey(c.next, c.pieces))
}

// visitRecord verifies the complete record of the next entry.
func (c *logCheck) visitRecord(record []byte) error {
	l, err := decodeLog(c.next, record)
	if err != nil {
		return err
	}
	if l.Type == raft.LogNoop || l.Type == raft.LogBarrier {
		c.internalEntries[c.next] = struct{}{}
	}
	if c.next == c.snapshot {
		c.snapshotTerm = l.Term
	}
	if c.next > c.snapshot {
		c.bytes += uint64(len(record))
	}
	c.next++
	c.count++
	return nil
}

func (c *logCheck) finish() error {
	switch {
	case !c.found:
		return errors.New("the head record is missing")
	case c.pieces > 0:
		return fmt.Errorf("the end of entry %d is missing", c.next)
	case c.head.last > 0 && c.count != c.head.last-c.head.first+1:
		return fmt.Errorf("the last entries are missing: there are only %d of entries %d to %d", c.count, c.head.first, c.head.last)
	}
	return nil
}

// isSuperseded says whether the snapshot replaces the whole log.
func (c *logCheck) isSuperseded(s raft.SnapshotMeta) bool {
	if s.Index == 0 || c.head.last == 0 {
		return false
	}
	return c.head.last < s.Index || (c.snapshotTerm != 0 && c.snapshotTerm != s.Term)
}

// currentTerm returns Raft's current term.
func (c *logCheck) currentTerm() uint64 {
	s := logStore{head: c.head}
	term, _ := s.GetUint64([]byte(keyCurrentTerm))
	return term
}

// imageCheck verifies the records of state.db, and collects what is needed to open it.
type imageCheck struct {
	owner   fileOwner
	foreign bool // the file comes from a snapshot, so that another node may own it

	found  bool
	head   imageHead
	count  uint64
	sum    uint64
	chunks uint64
}

func (c *imageCheck) visit(bucket string, key, value []byte) (err error) {
	if bucket == headBucket {
		decode := decodeImageHead
		if c.foreign {
			decode = func(b []byte) (imageHead, error) {
				h, err := decodeImageHead(b)
				h.fileOwner = c.owner
				return h, err
			}
		}
		c.found, c.head, err = decodeOwnedHead(key, value, c.found, c.owner, decode)
		return err
	}
	if bucket == renewalsBucket {
		return c.visitChunk(key, value)
	}
	return c.visitRecord(bucket, key, value)
}

func (c *imageCheck) visitChunk(key, value []byte) error {
	if !bytes.Equal(key, chunkKey(c.chunks)) {
		return fmt.Errorf("chunk %d of the packed renewals is missing", c.chunks)
	}
	_, err := decodeChunk(c.chunks, c.head.generation, value)
	c.chunks++
	return err
}

func (c *imageCheck) visitRecord(bucket string, key, value []byte) error {
	kind, ok := parseKind(bucket)
	if !ok {
		return fmt.Errorf("unknown bucket %q", bucket)
	}
	c.count++
	c.sum += recordHash(kind, key, value)
	_, err := decodeRecord(kind, key, value)
	return err
}

func (c *imageCheck) finish() error {
	switch {
	case !c.found:
		return errors.New("the head record is missing")
	case c.count != c.head.count || c.sum != c.head.sum:
		return fmt.Errorf("records are missing or changed: there are %d, and the head counts %d", c.count, c.head.count)
	case c.chunks != c.head.chunks:
		return fmt.Errorf("packed renewals are missing: there are %d of %d chunks", c.chunks, c.head.chunks)
	}
	return nil
}
