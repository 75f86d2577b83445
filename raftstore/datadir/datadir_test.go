package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// made creates a data directory with some content and returns its path.
func made(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	d := openDir(t, path)
	must(t, d.log.StoreLogs(storetest.Commands(1, 50)))
	must(t, d.Close())
	return path
}

func TestFirstStartIsDurableAndKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "deep", "data")
	d := openDir(t, path)
	id := d.Identity()
	if id.Node != "n1" || len(id.Incarnation) != 16 || id.ClusterID != "" || !d.Fresh() {
		t.Fatalf("first start: %+v, fresh %v", id, d.Fresh())
	}
	if want := "n1/" + id.Incarnation; id.ServerID() != want {
		t.Fatalf("server id %s, want %s", id.ServerID(), want)
	}
	must(t, d.SetCluster("c1"))
	must(t, d.SetCluster("c1"))
	if d.SetCluster("c2") == nil {
		t.Fatal("a second cluster was accepted")
	}
	p := Promise{Bootstrapper: "n1/x", ClusterID: "c1"}
	must(t, d.SetPromise(p))
	must(t, d.Close())
	must(t, d.Close())

	d = openDir(t, path)
	id.ClusterID = "c1"
	if d.Identity() != id || d.Promise() != p {
		t.Fatalf("after a restart: %+v, %+v", d.Identity(), d.Promise())
	}
	for _, name := range []string{logName, statedb.FileName, NodeFileName, snapshots.DirName} {
		if _, err := os.Stat(filepath.Join(path, name)); err != nil {
			t.Error(err)
		}
	}
}

// TestFirstStartSurvivesCrashes interrupts the creation of a directory after each of
// its steps.
func TestFirstStartSurvivesCrashes(t *testing.T) {
	for steps := range 5 {
		path := t.TempDir()
		f, err := ensureNodeFile(path, "n1")
		must(t, err)
		for _, step := range creationSteps(path, &f)[:steps] {
			must(t, step())
		}
		// A crash within a step leaves files like these.
		must(t, os.WriteFile(filepath.Join(path, statedb.FileName+durable.TempSuffix), []byte("half"), 0o600))
		must(t, os.WriteFile(filepath.Join(path, NodeFileName+durable.TempSuffix), nil, 0o600))
		d := openDir(t, path)
		if d.Identity().Incarnation != f.Incarnation {
			t.Errorf("after %d steps: another incarnation", steps)
		}
		must(t, d.log.StoreLogs(storetest.Commands(1, 5)))
		must(t, d.Close())
		storetest.CheckLog(t, openDir(t, path).log, 1, 5)
	}
}

func TestCrashBeforeTheFirstName(t *testing.T) {
	path := t.TempDir()
	must(t, os.WriteFile(filepath.Join(path, NodeFileName+durable.TempSuffix), []byte("{"), 0o600))
	must(t, os.Mkdir(filepath.Join(path, "lost+found"), 0o700))
	if !openDir(t, path).Fresh() {
		t.Fatal("not a first start")
	}
}

func TestDirInUse(t *testing.T) {
	path := t.TempDir()
	d := openDir(t, path)
	_, err := Open(path, "n1")
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "--data-dir") {
		t.Fatalf("second opening: %v", err)
	}
	must(t, d.Close())
	openDir(t, path)
}

// wrongFiles lists the ways in which a whole file can be wrong, and which file the
// error must name.
var wrongFiles = []struct {
	name  string
	harm  func(path, other string) error
	named string
}{
	{"node.json missing", remove(NodeFileName), NodeFileName},
	{"raft.db missing", remove(logName), logName},
	{"state.db missing", remove(statedb.FileName), statedb.FileName},
	{"snapshots missing", remove(snapshots.DirName), snapshots.DirName},
	{"node.json emptied", empty(NodeFileName), NodeFileName},
	{"raft.db emptied", empty(logName), logName},
	{"state.db emptied", empty(statedb.FileName), statedb.FileName},
	{"raft.db foreign", foreign(logName), logName},
	{"state.db foreign", foreign(statedb.FileName), statedb.FileName},
	{"node.json foreign", foreign(NodeFileName), logName},
	{"databases swapped", swap, logName},
	{"node.json edited", edit, NodeFileName},
	{"raft.db is text", overwrite(logName, strings.Repeat("text ", 4000)), logName},
	{"node.json is not JSON", overwrite(NodeFileName, "hello"), NodeFileName},
	{"node.json of another format", overwrite(NodeFileName, string(nodeFile{Format: 9, Node: "n1"}.encode())), NodeFileName},
	{"snapshots is a file", func(path, _ string) error {
		return errors.Join(os.Remove(filepath.Join(path, snapshots.DirName)), os.WriteFile(filepath.Join(path, snapshots.DirName), nil, 0o600))
	}, snapshots.DirName},
}

func remove(name string) func(string, string) error {
	return func(path, _ string) error { return os.RemoveAll(filepath.Join(path, name)) }
}

func empty(name string) func(string, string) error {
	return func(path, _ string) error { return os.Truncate(filepath.Join(path, name), 0) }
}

func overwrite(name, content string) func(string, string) error {
	return func(path, _ string) error {
		return os.WriteFile(filepath.Join(path, name), []byte(content), 0o600)
	}
}

func foreign(name string) func(string, string) error {
	return func(path, other string) error {
		return os.Rename(filepath.Join(other, name), filepath.Join(path, name))
	}
}

func swap(path, _ string) error {
	a, b, c := filepath.Join(path, logName), filepath.Join(path, statedb.FileName), filepath.Join(path, "x")
	return errors.Join(os.Rename(a, c), os.Rename(b, a), os.Rename(c, b))
}

func edit(path, _ string) error {
	name := filepath.Join(path, NodeFileName)
	b, err := os.ReadFile(name)
	return errors.Join(err, os.WriteFile(name, []byte(strings.Replace(string(b), `"cluster_id": ""`, `"cluster_id": "c9"`, 1)), 0o600))
}

func TestWrongFilesAreRefused(t *testing.T) {
	for _, w := range wrongFiles {
		t.Run(w.name, func(t *testing.T) {
			path := made(t)
			must(t, w.harm(path, made(t)))
			for range 2 { // the first attempt must not have repaired it
				_, err := Open(path, "n1")
				storetest.Refused(t, err, w.named)
			}
		})
	}
}

func TestWrongNodeIsRefused(t *testing.T) {
	path := made(t)
	_, err := Open(path, "n2")
	storetest.Refused(t, err, NodeFileName)
	if !strings.Contains(err.Error(), "--node-id n1") {
		t.Fatalf("no remedy in %v", err)
	}
}

func TestDirOfOthersIsRefused(t *testing.T) {
	path := t.TempDir()
	must(t, os.WriteFile(filepath.Join(path, "thesis.tex"), nil, 0o600))
	if _, err := Open(path, "n1"); err == nil || !strings.Contains(err.Error(), "thesis.tex") {
		t.Fatalf("got %v", err)
	}
	file := filepath.Join(path, "thesis.tex")
	if _, err := Open(file, "n1"); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Fatalf("got %v", err)
	}
}

// A directory of a newer version is not damaged, and the error names another remedy.
func TestADirectoryOfANewerVersionIsRefusedByName(t *testing.T) {
	path := made(t)
	f, err := readNodeFile(path)
	must(t, err)
	f.Format, f.Rules = nodeFormatRules, core.LatestRules+1
	must(t, f.write(path))
	_, err = Open(path, "n1")
	storetest.Refused(t, err, NodeFileName)
	if !errors.Is(err, registry.ErrNewerRules) || !strings.Contains(err.Error(), "written by a newer version of rollcall") {
		t.Errorf("got %v", err)
	}
}

func TestLeftoverOfAWipedDirectoryIsRecognized(t *testing.T) {
	for _, name := range []string{caughtUpName, originName, securedName} {
		path := t.TempDir()
		must(t, os.WriteFile(filepath.Join(path, name), nil, 0o600))
		_, err := Open(path, "n1")
		storetest.Refused(t, err, NodeFileName)
	}
}

func FuzzNodeFile(f *testing.F) {
	f.Add(nodeFile{Format: nodeFormat, Node: "n1"}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, err := decodeNodeFile(b); err == nil && !bytes.Equal(n.encode(), b) {
			t.Errorf("%x is read as what would be %x", b, n.encode())
		}
	})
}

func TestInaccessibleFileIsNotCalledDamaged(t *testing.T) {
	denied := &fs.PathError{Op: "open", Path: "/data/state.db", Err: syscall.EACCES}
	for _, err := range []error{denied, damage.InFile("/data", statedb.FileName, denied)} {
		if got := explainPermission(err, "/data").Error(); !strings.Contains(got, "chown -R") || strings.Contains(got, "damaged") {
			t.Error(got)
		}
	}
}
