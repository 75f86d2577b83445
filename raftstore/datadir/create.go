package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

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
	f = nodeFile{Format: nodeFormat, Node: node, Incarnation: NewID()}
	return f, f.write(dir)
}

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
			return damage.New(filepath.Join(dir, NodeFileName), "missing, although there is a "+name, nil)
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
