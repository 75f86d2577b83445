package snapshots

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// metaChecksumName is the name of a file beside the meta.json of a snapshot. It holds
// the CRC-32C of meta.json. Raft has a checksum only for the content of the snapshot,
// not for meta.json, which lists the members of the cluster.
const metaChecksumName = "meta.crc"

// writeMetaChecksum writes the checksum of a snapshot that Raft has just finished.
func writeMetaChecksum(snapshot string) error {
	meta, err := os.ReadFile(filepath.Join(snapshot, metaName))
	if err != nil {
		return err
	}
	return durable.ReplaceFile(filepath.Join(snapshot, metaChecksumName), metaChecksum(meta))
}

// verifyMetaChecksum verifies the meta.json of a snapshot. It accepts a snapshot
// without a checksum: an earlier version wrote it, or a crash came before the checksum
// was written.
func verifyMetaChecksum(snapshot string) error {
	sum, err := os.ReadFile(filepath.Join(snapshot, metaChecksumName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	meta, err := os.ReadFile(filepath.Join(snapshot, metaName))
	if err == nil && string(sum) != string(metaChecksum(meta)) {
		err = fmt.Errorf("meta.json: %w", format.ErrCorrupt)
	}
	return err
}

func metaChecksum(meta []byte) []byte {
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(meta, format.Castagnoli))
}
