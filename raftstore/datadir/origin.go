package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// originName is the file that holds an Origin. It is separate from node.json, because earlier
// versions refuse a node.json with an unknown field.
const originName = "origin"

const originFormat = "cluster %q implicit %t fenced-by %q"

// Origin records how a node bootstrapped a cluster. The zero value means no record.
type Origin struct {
	ClusterID string // the cluster that the node bootstrapped; empty if it was fenced before it could
	Implicit  bool   // nobody asked for that cluster, and it has never had a second voter
	FencedBy  string // describes the peer of another cluster that lists this node; empty if none does
}

func (o Origin) encode() []byte {
	text := fmt.Appendf(nil, originFormat, o.ClusterID, o.Implicit, o.FencedBy)
	return fmt.Appendf(text, " %08x\n", crc32.Checksum(text, format.Castagnoli))
}

// ReadOrigin reads the record of a data directory, which may be in use. It returns a
// *damage.Error for a damaged record.
func ReadOrigin(dir string) (Origin, error) {
	var o Origin
	path := filepath.Join(dir, originName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return o, nil
	}
	if err != nil {
		return o, explainPermission(err, dir)
	}
	if _, err := fmt.Sscanf(string(b), originFormat, &o.ClusterID, &o.Implicit, &o.FencedBy); err != nil || !bytes.Equal(b, o.encode()) {
		return Origin{}, &damage.Error{
			Path: path, Problem: "damaged",
			Remedy: "make sure that no other cluster lists this node (rollcall cluster status), then delete this file",
		}
	}
	return o, nil
}

// Origin is ReadOrigin for this directory.
func (d *Dir) Origin() (Origin, error) { return ReadOrigin(d.path) }

// SetOrigin stores the record durably. Calls must not overlap.
func (d *Dir) SetOrigin(o Origin) error { return d.writeFile(originName, o.encode()) }
