package snapshots

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

// remedyCopy applies if only the copy of state.db in a snapshot is damaged, which a recovery does
// not need.
const remedyCopy = "move the whole data directory away and start with an empty one: the node then joins the cluster as a new member and " +
	"copies the data from the others (the only voter of a cluster keeps its data with rollcall cluster recover --data-dir)"

// VerifyNewest makes the checks of Newest, Verify and VerifyCopy, but changes nothing in the data
// directory. So the node may be running.
func VerifyNewest(dataDir, clusterID, former string) error {
	name, err := newestName(filepath.Join(dataDir, DirName))
	if err != nil || name == "" {
		return err
	}

	path := Path(dataDir, name)
	var meta raft.SnapshotMeta // Raft's store would write to the directory
	content, err := os.ReadFile(filepath.Join(path, metaName))
	if err == nil {
		err = json.Unmarshal(content, &meta)
	}
	if err != nil || !matchesName(&meta, name) {
		return damage.New(path, "its meta.json is missing or damaged", err)
	}

	if err := damage.CheckPresent(filepath.Join(path, contentName)); err != nil {
		return err
	}
	if err := Verify(dataDir, meta, clusterID, former); err != nil {
		return err
	}
	return VerifyCopy(dataDir, name)
}

// Verify verifies the header and the size of a snapshot, and the checksum of its metadata; a zero
// snapshot is valid. It must belong to the node's cluster, if that is known, or to the former one
// during a recovery. Verify leaves the rest to VerifyCopy, which a recovery can do without.
func Verify(dataDir string, s raft.SnapshotMeta, clusterID, former string) error {
	if s.Index == 0 {
		return nil
	}
	path := Path(dataDir, s.ID)
	if err := verifyMetaChecksum(path); err != nil {
		return damage.New(path, "damaged", err)
	}

	f, err := os.Open(filepath.Join(path, contentName))
	if err != nil {
		return err
	}
	defer f.Close()

	h, err := format.ReadHeader(f)
	switch {
	case err != nil:
		return damage.New(path, "damaged", err)
	case h.Index > s.Index || h.Length+uint64(len(h.Append(nil)))+crc32.Size != uint64(s.Size):
		return damage.New(path, "damaged: its header or size does not match its meta.json", nil)
	case clusterID != "" && !slices.Contains([]string{"", clusterID, former}, h.ClusterID):
		return damage.New(path, fmt.Sprintf("belongs to cluster %s, not to %s", h.ClusterID, clusterID), nil)
	}

	info, err := f.Stat()
	if err == nil && info.Size() != s.Size {
		err = damage.New(path, fmt.Sprintf("truncated: it has %d of %d bytes", info.Size(), s.Size), nil)
	}
	return err
}

// VerifyCopy verifies the checksum of the copy of state.db in a snapshot. An empty id
// stands for no snapshot.
func VerifyCopy(dataDir, id string) error {
	if id == "" {
		return nil
	}
	path := Path(dataDir, id)
	err := readSnapshot(path, func(f *os.File, h format.FrameHeader) error {
		return format.ReadFrame(f, h, io.Discard, func(piece func() error) error { return piece() })
	})
	if err != nil {
		return &damage.Error{Path: path, Problem: "damaged", Remedy: remedyCopy, Err: err}
	}
	return nil
}

// verifyRecords verifies the records in a snapshot. Its checksums cannot tell whether
// they were already damaged in state.db.
func verifyRecords(ctx context.Context, path string) error {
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
	f, err := os.Open(filepath.Join(path, contentName))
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
