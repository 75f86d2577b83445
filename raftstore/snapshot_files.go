package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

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
	h, err := format.ReadHeader(f)
	switch {
	case err != nil:
		return newDamageError(path, "damaged", err)
	case h.Index > s.Index || h.Length+uint64(len(h.Append(nil)))+crc32.Size != uint64(s.Size):
		return newDamageError(path, "damaged: its header or size does not match its meta.json", nil)
	case clusterID != "" && h.ClusterID != "" && h.ClusterID != clusterID && h.ClusterID != former:
		return newDamageError(path, fmt.Sprintf("belongs to cluster %s, not to %s", h.ClusterID, clusterID), nil)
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
