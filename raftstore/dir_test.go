package raftstore

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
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
	p := Promise{Founder: "n1/x", ClusterID: "c1"}
	must(t, d.SetPromise(p))
	must(t, d.Close())
	must(t, d.Close())

	d = openDir(t, path)
	id.ClusterID = "c1"
	if d.Identity() != id || d.Promise() != p {
		t.Fatalf("after a restart: %+v, %+v", d.Identity(), d.Promise())
	}
	for _, name := range []string{logName, statedb.FileName, nodeName, snapshots.DirName} {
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
		must(t, os.WriteFile(filepath.Join(path, nodeName+durable.TempSuffix), nil, 0o600))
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
	must(t, os.WriteFile(filepath.Join(path, nodeName+durable.TempSuffix), []byte("{"), 0o600))
	must(t, os.Mkdir(filepath.Join(path, "lost+found"), 0o700))
	if !openDir(t, path).Fresh() {
		t.Fatal("not a first start")
	}
}

func TestDirInUse(t *testing.T) {
	path := t.TempDir()
	d := openDir(t, path)
	_, err := OpenDir(path, "n1")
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
	{"node.json missing", remove(nodeName), nodeName},
	{"raft.db missing", remove(logName), logName},
	{"state.db missing", remove(statedb.FileName), statedb.FileName},
	{"snapshots missing", remove(snapshots.DirName), snapshots.DirName},
	{"node.json emptied", empty(nodeName), nodeName},
	{"raft.db emptied", empty(logName), logName},
	{"state.db emptied", empty(statedb.FileName), statedb.FileName},
	{"raft.db foreign", foreign(logName), logName},
	{"state.db foreign", foreign(statedb.FileName), statedb.FileName},
	{"node.json foreign", foreign(nodeName), logName},
	{"databases swapped", swap, logName},
	{"node.json edited", edit, nodeName},
	{"raft.db is text", overwrite(logName, strings.Repeat("text ", 4000)), logName},
	{"node.json is not JSON", overwrite(nodeName, "hello"), nodeName},
	{"node.json of another format", overwrite(nodeName, string(nodeFile{Format: 9, Node: "n1"}.encode())), nodeName},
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
	name := filepath.Join(path, nodeName)
	b, err := os.ReadFile(name)
	return errors.Join(err, os.WriteFile(name, []byte(strings.Replace(string(b), `"cluster_id": ""`, `"cluster_id": "c9"`, 1)), 0o600))
}

func TestWrongFilesAreRefused(t *testing.T) {
	for _, w := range wrongFiles {
		t.Run(w.name, func(t *testing.T) {
			path := made(t)
			must(t, w.harm(path, made(t)))
			for range 2 { // the first attempt must not have repaired it
				_, err := OpenDir(path, "n1")
				refused(t, err, w.named)
			}
		})
	}
}

func TestWrongNodeIsRefused(t *testing.T) {
	path := made(t)
	_, err := OpenDir(path, "n2")
	refused(t, err, nodeName)
	if !strings.Contains(err.Error(), "--node-id n1") {
		t.Fatalf("no remedy in %v", err)
	}
}

func TestDirOfOthersIsRefused(t *testing.T) {
	path := t.TempDir()
	must(t, os.WriteFile(filepath.Join(path, "thesis.tex"), nil, 0o600))
	if _, err := OpenDir(path, "n1"); err == nil || !strings.Contains(err.Error(), "thesis.tex") {
		t.Fatalf("got %v", err)
	}
	file := filepath.Join(path, "thesis.tex")
	if _, err := OpenDir(file, "n1"); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Fatalf("got %v", err)
	}
}

// TestFoundingCutShortIsBegunAgain: after a crash between Raft's first term and its
// first entry, the node can found a cluster like a new one.
func TestFoundingCutShortIsBegunAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "data")
		d := openDir(t, path)
		must(t, d.log.SetUint64([]byte(raftfix.KeyCurrentTerm), 1))
		if d.Fresh() {
			t.Error("fresh with a term")
		}
		must(t, d.Close())
		s := openSingle(t, path) // founds a cluster if the directory has no Raft state
		fill(t, s, 1)
		must(t, s.Close())
	})
	path := filepath.Join(t.TempDir(), "data")
	d := openDir(t, path)
	must(t, d.log.SetUint64([]byte(raftfix.KeyCurrentTerm), 2))
	must(t, d.Close())
	if openDir(t, path).Fresh() {
		t.Error("a term in which others may have been elected was forgotten")
	}
}

// After the entry that raises the rules level, an older program refuses the data
// directory because of its format. Before that, the directory stays as that program
// left it.
func TestTheDirectoryNamesItsRules(t *testing.T) {
	path := t.TempDir()
	s := openSingle(t, path)
	fill(t, s, 3)
	before, err := os.ReadFile(filepath.Join(path, nodeName))
	must(t, err)
	if !strings.Contains(string(before), `"format": 1,`) || strings.Contains(string(before), "rules") {
		t.Errorf("at level 0 node.json is\n%s", before)
	}
	propose(t, s, &registry.SetRules{Level: 1})
	after, err := os.ReadFile(filepath.Join(path, nodeName))
	must(t, err)
	if !strings.Contains(string(after), `"format": 2,`) || s.Rules() != 1 {
		t.Errorf("at level %d node.json is\n%s", s.Rules(), after)
	}
	sum, _ := digest(s)
	must(t, s.Close())
	s = openSingle(t, path)
	if again, _ := digest(s); again != sum || s.Rules() != 1 {
		t.Errorf("after a restart the level is %d, the digest %x, want %x", s.Rules(), again, sum)
	}
}

// A directory of a newer version is not damaged, and the error names another remedy.
func TestADirectoryOfANewerVersionIsRefusedByName(t *testing.T) {
	path := made(t)
	f, err := readNodeFile(path)
	must(t, err)
	f.Format, f.Rules = nodeFormatRules, core.LatestRules+1
	must(t, f.write(path))
	_, err = OpenDir(path, "n1")
	refused(t, err, nodeName)
	if !errors.Is(err, registry.ErrNewerRules) || !strings.Contains(err.Error(), "written by a newer version of rollcall") {
		t.Errorf("got %v", err)
	}
}

// Nodes refuse a backup that they could not read. A backup with a lower rules level
// does not lower that of the cluster.
func TestBackupsAndRules(t *testing.T) {
	older, newer := openSingle(t, t.TempDir()), openSingle(t, t.TempDir())
	fill(t, older, 2)
	propose(t, newer, &registry.SetRules{Level: 1})
	fill(t, newer, 2)
	stream, info := backupOf(t, newer)
	if info.Rules != 1 {
		t.Errorf("the backup says level %d", info.Rules)
	}
	if _, err := older.Upload(bytes.NewReader(stream)); !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "upgrade them first") || !strings.Contains(err.Error(), "raise-rules") {
		t.Errorf("a cluster of level 0 takes a backup of level 1: %v", err)
	}
	stream, _ = backupOf(t, older)
	_, err := upload(t, newer, stream).Send(t.Context(), "c", func(ctx context.Context, piece []byte) (registry.Outcome, error) {
		return newer.ProposePiece(piece).Wait()
	})
	must(t, err)
	if newer.Rules() != 1 {
		t.Errorf("after the restore of an older backup the level is %d", newer.Rules())
	}
}

func TestLeftoverOfAWipedDirectoryIsRecognized(t *testing.T) {
	for _, name := range []string{caughtUpName, originName, securedName} {
		path := t.TempDir()
		must(t, os.WriteFile(filepath.Join(path, name), nil, 0o600))
		_, err := OpenDir(path, "n1")
		refused(t, err, nodeName)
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
