package snapshots

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/damage"
)

// DirName is the name of the directory of the snapshots in a data directory.
const DirName = "snapshots"

// The names that Raft's store gives to the files of a snapshot.
const (
	metaName    = "meta.json"
	contentName = "state.bin"
	// incompleteSuffix ends the name of a snapshot until it is complete.
	incompleteSuffix = ".tmp"
)

// retained is how many snapshots are kept. The log does not continue an older one, and one
// that is being sent stays readable after its removal.
const retained = 1

// Path returns the directory of one snapshot.
func Path(dataDir, id string) string { return filepath.Join(dataDir, DirName, id) }

// openFiles opens Raft's store for the snapshots in a data directory.
func openFiles(dataDir string, logger hclog.Logger) (*raft.FileSnapshotStore, error) {
	return raft.NewFileSnapshotStoreWithLogger(dataDir, retained, logger)
}

// Newest returns the metadata of the newest snapshot; zero if there is none.
func Newest(dataDir string) (raft.SnapshotMeta, error) {
	path := filepath.Join(dataDir, DirName)
	name, err := newestName(path)
	if err != nil || name == "" {
		return raft.SnapshotMeta{}, err
	}

	store, err := openFiles(dataDir, hclog.NewNullLogger())
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	list, err := store.List()
	if err != nil {
		return raft.SnapshotMeta{}, err
	}

	if len(list) == 0 || !matchesName(list[0], name) {
		return raft.SnapshotMeta{}, damage.New(filepath.Join(path, name), "its meta.json is missing or damaged", nil)
	}
	return *list[0], damage.CheckPresent(filepath.Join(path, name, contentName))
}

// RemoveIncomplete removes the snapshots that a crash has interrupted.
func RemoveIncomplete(dataDir string) error {
	path := filepath.Join(dataDir, DirName)
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), incompleteSuffix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, e.Name())))
		}
	}
	return err
}

// newestName finds the newest snapshot by the names of the directories
// (term-index-milliseconds).
func newestName(path string) (name string, err error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return "", err
	}

	var term, index uint64
	for _, e := range entries {
		t, i, ok := parseName(e.Name())
		// Raft has the same order: term, index, name.
		if ok && cmp.Or(cmp.Compare(t, term), cmp.Compare(i, index), cmp.Compare(e.Name(), name)) > 0 {
			name = e.Name()
			index = i
			term = t
		}
	}
	return name, nil
}

// matchesName reports whether metadata belongs to the directory of that name.
func matchesName(meta *raft.SnapshotMeta, name string) bool {
	term, index, _ := parseName(name)
	return meta.ID == name && meta.Term == term && meta.Index == index
}

func parseName(name string) (term, index uint64, ok bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 3 {
		return 0, 0, false
	}
	term, err1 := strconv.ParseUint(parts[0], 10, 64)
	index, err2 := strconv.ParseUint(parts[1], 10, 64)
	_, err3 := strconv.ParseUint(parts[2], 10, 64)
	return term, index, errors.Join(err1, err2, err3) == nil
}

// RemoveOlder removes all snapshots but the newest: those that an earlier release has kept, and those
// whose removal a crash has interrupted.
func RemoveOlder(dataDir, newestID string) error {
	entries, err := os.ReadDir(filepath.Join(dataDir, DirName))
	for _, e := range entries {
		if _, _, ok := parseName(e.Name()); ok && e.Name() != newestID {
			err = errors.Join(err, os.RemoveAll(Path(dataDir, e.Name())))
		}
	}
	return err
}

// HasDuplicate reports whether a data directory has several snapshots with the term and index of s.
func HasDuplicate(dataDir string, s raft.SnapshotMeta) bool {
	entries, err := os.ReadDir(filepath.Join(dataDir, DirName))
	copies := 0
	for _, e := range entries {
		if term, index, ok := parseName(e.Name()); ok && term == s.Term && index == s.Index {
			copies++
		}
	}
	return err == nil && copies > 1
}

// Sizes returns the size in bytes of the largest complete snapshot, and of all snapshots together,
// complete or not. It leaves out files that it cannot measure.
func Sizes(dataDir string) (largest, all uint64) {
	files := os.DirFS(dataDir)
	names, _ := fs.Glob(files, DirName+"/*/"+contentName) // fails only for a malformed pattern
	for _, name := range names {
		info, err := fs.Stat(files, name)
		if err != nil {
			continue
		}

		all += uint64(info.Size())
		if _, _, complete := parseName(filepath.Base(filepath.Dir(name))); complete {
			largest = max(largest, uint64(info.Size()))
		}
	}
	return largest, all
}
