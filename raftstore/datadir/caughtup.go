package datadir

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// caughtUpName is the file with the index that the replica had when this node first
// caught up with a leader. The index is not in node.json, because earlier programs
// refuse a node.json with a field that they do not know. A directory without this file
// is valid: the node then asks a leader before it responds to requests.
const caughtUpName = "caught-up"

// SetCaughtUp stores durably the index at which this node has caught up with a leader. Calls must
// not overlap.
func (d *Dir) SetCaughtUp(index uint64) error {
	return d.writeFile(caughtUpName, encodeCaughtUp(d.Identity().Incarnation, index))
}

// CaughtUp reads the index that SetCaughtUp has stored. It ignores a file that is
// damaged or belongs to another incarnation of the node.
func (d *Dir) CaughtUp() (index uint64, noted bool, err error) {
	b, err := os.ReadFile(filepath.Join(d.path, caughtUpName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, fmt.Errorf("read %s: %w", caughtUpName, err)
	}

	incarnation := d.Identity().Incarnation
	_, err = fmt.Sscanf(string(b), "%d", &index)
	if err != nil || string(b) != string(encodeCaughtUp(incarnation, index)) {
		return 0, false, nil
	}
	return index, true, nil
}

func encodeCaughtUp(incarnation string, index uint64) []byte {
	text := fmt.Sprintf("%d %s", index, incarnation)
	return fmt.Appendf(nil, "%s %08x\n", text, crc32.Checksum([]byte(text), format.Castagnoli))
}
