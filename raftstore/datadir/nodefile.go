package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// The formats of node.json. The format applies to the whole data directory: a program
// refuses a directory whose format it does not know.
const (
	nodeFormat      = 1
	nodeFormatRules = 2 // the state has a rules level above 0
)

// nodeFile is the content of node.json.
type nodeFile struct {
	Format      int     `json:"format"`
	Node        string  `json:"node"`
	Incarnation string  `json:"incarnation"`
	ClusterID   string  `json:"cluster_id"`
	Promise     Promise `json:"promise"`
	// Rules is the rules level of the state, see core.LatestRules.
	Rules uint32 `json:"rules,omitempty"`
	// Recovering is the former cluster id of the node while a recovery makes it the only
	// voter of a new cluster. The other files may still belong to the former cluster.
	Recovering string `json:"recovering,omitempty"`
	// Complete is false while the other files are being created. No data was stored in
	// them yet, so a missing file can be created.
	Complete bool   `json:"complete"`
	Checksum string `json:"checksum"` // CRC-32C of the file with this field empty
}

func (f nodeFile) owner() format.FileOwner {
	return format.FileOwner{Node: f.Node, Incarnation: f.Incarnation}
}

func (f nodeFile) identity() Identity {
	return Identity{Node: f.Node, Incarnation: f.Incarnation, ClusterID: f.ClusterID}
}

func (f nodeFile) encode() []byte {
	f.Checksum = ""
	f.Checksum = fmt.Sprintf("%08x", crc32.Checksum(f.marshal(), format.Castagnoli))
	return f.marshal()
}

func (f nodeFile) marshal() []byte {
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		panic(err) // cannot happen with these field types
	}
	return append(b, '\n')
}

// decodeNodeFile accepts only what encode produces, byte for byte.
func decodeNodeFile(b []byte) (nodeFile, error) {
	var f nodeFile
	if err := json.Unmarshal(b, &f); err != nil {
		return f, err
	}
	if (f.Format > nodeFormatRules || f.Rules > core.LatestRules) && hasOwnChecksum(b) {
		return f, fmt.Errorf("format %d, rules level %d: %w", f.Format, f.Rules, registry.ErrNewerRules)
	}
	if !bytes.Equal(b, f.encode()) {
		return f, errors.New("wrong checksum: the file was edited or damaged")
	}
	return f, nil
}

// hasOwnChecksum says whether the checksum in a node.json fits its text, even if the
// file has fields that this program does not know.
func hasOwnChecksum(b []byte) bool {
	const name = `"checksum": "`
	at := bytes.LastIndex(b, []byte(name)) + len(name)
	if at < len(name) || len(b) < at+8 {
		return false
	}
	sum := crc32.Update(crc32.Checksum(b[:at], format.Castagnoli), format.Castagnoli, b[at+8:])
	return string(b[at:at+8]) == fmt.Sprintf("%08x", sum)
}

func readNodeFile(dir string) (nodeFile, error) {
	path := filepath.Join(dir, NodeFileName)
	b, err := os.ReadFile(path)
	if err != nil {
		return nodeFile{}, err
	}

	f, err := decodeNodeFile(b)
	if errors.Is(err, registry.ErrNewerRules) {
		return f, &damage.Error{
			Path: path, Problem: "written by a newer version of rollcall", Err: err,
			Remedy: "start that version, or a later one",
		}
	}
	if err != nil {
		return f, damage.New(path, "damaged", err)
	}
	return f, nil
}

func (f nodeFile) write(dir string) error {
	if err := durable.ReplaceFile(filepath.Join(dir, NodeFileName), f.encode()); err != nil {
		return fmt.Errorf("write %s: %w", NodeFileName, err)
	}
	return nil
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

	err := d.disk.WriteInBackground("write "+NodeFileName, func() error { return f.write(d.path) })
	if err != nil {
		return err
	}
	d.node = f
	return nil
}
