package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

const (
	// remedySnapshot applies if only the copy of state.db in a snapshot is damaged, which a
	// recovery does not need.
	remedySnapshot = "move the whole data directory away and start with an empty one: the node then joins the cluster as a new member and " +
		"copies the data from the others (the only voter of a cluster keeps its data with rollcall cluster recover --data-dir)"
	remedyRunning = "keep the node running, and check its disk: it replaces the snapshot within an hour, or as soon as another node " +
		"needs it, and would not start with this one"
)

// VerifySnapshot verifies the newest snapshot in a data directory, and changes nothing. It
// returns a *DamageError as OpenDir and Open do. The node may be running.
func VerifySnapshot(dir string) error {
	var err error
	for range 2 { // a running node may remove a snapshot while it is read
		if err = verifyNewestSnapshot(dir); err == nil {
			return nil
		}
	}
	damage, damaged := errors.AsType[*DamageError](err)
	if damaged && errors.Is(whileStopped(dir, func() error { return nil }), ErrInUse) {
		damage.Remedy = remedyRunning
	}
	return err
}

func verifyNewestSnapshot(dir string) error {
	f, err := readNodeFile(dir)
	if err != nil {
		return err
	}
	name, index, term, err := newestSnapshotName(filepath.Join(dir, snapshotsName))
	if err != nil || name == "" {
		return err
	}
	path := filepath.Join(dir, snapshotsName, name)
	var meta raft.SnapshotMeta // Raft's store would write to the directory
	content, err := os.ReadFile(filepath.Join(path, "meta.json"))
	if err == nil {
		err = json.Unmarshal(content, &meta)
	}
	if err != nil || meta.ID != name || meta.Index != index || meta.Term != term {
		return newDamageError(path, "its meta.json is missing or damaged", err)
	}
	if err := checkPresent(filepath.Join(path, "state.bin")); err != nil {
		return err
	}
	if err := verifySnapshot(dir, meta, f.ClusterID, f.Recovering); err != nil {
		return err
	}
	return verifySnapshotCopy(dir, name)
}

// verifySnapshotCopy verifies the checksum of the copy of state.db in a snapshot. An empty id
// stands for no snapshot.
func verifySnapshotCopy(dir, id string) error {
	if id == "" {
		return nil
	}
	path := filepath.Join(dir, snapshotsName, id)
	err := readSnapshot(path, func(f *os.File, h format.FrameHeader) error {
		return format.ReadFrame(f, h, io.Discard, func(piece func() error) error { return piece() })
	})
	if err != nil {
		return &DamageError{Path: path, Problem: "damaged", Remedy: remedySnapshot, Err: err}
	}
	return nil
}

// verifySnapshotRecords verifies the records in a snapshot. Its checksums cannot tell whether
// they were already damaged in state.db.
func verifySnapshotRecords(ctx context.Context, path string) error {
	return readSnapshot(path, func(f *os.File, h format.FrameHeader) error {
		size := int64(h.Length)
		content := io.NewSectionReader(f, int64(len(h.Append(nil))), size)
		if err := statedb.VerifyCopy(ctx, content, size); err != nil {
			return fmt.Errorf("it was copied from a damaged %s: %w", statedb.FileName, err)
		}
		return nil
	})
}

// readSnapshot calls read with the file of a snapshot, positioned after its header.
func readSnapshot(path string, read func(*os.File, format.FrameHeader) error) error {
	f, err := os.Open(filepath.Join(path, "state.bin"))
	if err != nil {
		return err
	}
	defer f.Close()
	h, err := format.ReadHeader(f)
	if err != nil {
		return err
	}
	return read(f, h)
}

// SnapshotDamaged reports whether the node refuses to start because of a damaged snapshot, which
// Commit replaces.
func (r *Recovery) SnapshotDamaged() bool {
	return verifySnapshotCopy(r.dir.path, r.dir.snapshot.ID) != nil
}
