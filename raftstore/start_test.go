package raftstore

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
)

// TestInterruptedBootstrapStartsOver: after a crash between Raft's first term and its
// first entry, the node can bootstrap a cluster like a new one.
func TestInterruptedBootstrapStartsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "data")
		d := openDir(t, path)
		must(t, d.Log().SetUint64([]byte(raftfix.KeyCurrentTerm), 1))
		if d.Fresh() {
			t.Error("fresh with a term")
		}
		must(t, d.Close())
		s := openSingle(t, path) // bootstraps a cluster if the directory has no Raft state
		fill(t, s, 1)
		must(t, s.Close())
	})
	path := filepath.Join(t.TempDir(), "data")
	d := openDir(t, path)
	must(t, d.Log().SetUint64([]byte(raftfix.KeyCurrentTerm), 2))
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
	before, err := os.ReadFile(filepath.Join(path, datadir.NodeFileName))
	must(t, err)
	if !strings.Contains(string(before), `"format": 1,`) || strings.Contains(string(before), "rules") {
		t.Errorf("at level 0 node.json is\n%s", before)
	}
	propose(t, s, &registry.SetRules{Level: 1})
	after, err := os.ReadFile(filepath.Join(path, datadir.NodeFileName))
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

func TestOlderLogIsRefused(t *testing.T) { synctest.Test(t, olderLogIsRefused) }

func olderLogIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	s := openSingle(t, path)
	fill(t, s, 3)
	must(t, s.Close())
	putBack := storetest.CopyOf(t, path, raftlog.FileName)
	s = openSingle(t, path)
	fill(t, s, 6)
	must(t, s.Close())
	putBack()
	_, err := datadir.Open(path, "n1")
	storetest.Refused(t, err, raftlog.FileName)
}

func TestMissingSnapshotIsRefused(t *testing.T) { synctest.Test(t, missingSnapshotIsRefused) }

func missingSnapshotIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	s := openSingle(t, path)
	fill(t, s, 10)
	trail(t, s, 2)
	must(t, s.Snapshot())
	must(t, s.Close())
	must(t, os.RemoveAll(filepath.Join(path, snapshots.DirName)))
	must(t, os.Mkdir(filepath.Join(path, snapshots.DirName), 0o700))
	_, err := datadir.Open(path, "n1")
	storetest.Refused(t, err, snapshots.DirName)
}

// TestOlderStateDBIsReplaced puts back a state.db from before the newest snapshot. A crash
// during the installation of that snapshot leaves the same files. Nothing is lost,
// because the snapshot has the whole state.
func TestOlderStateDBIsReplaced(t *testing.T) { synctest.Test(t, olderStateDBIsReplaced) }

func olderStateDBIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	s := openSingle(t, path)
	fill(t, s, 3)
	must(t, s.Close())
	putBack := storetest.CopyOf(t, path, statedb.FileName)
	s = openSingle(t, path)
	epochs := fill(t, s, 6)
	trail(t, s, 2)
	must(t, s.Snapshot())
	propose(t, s, renew(epochs[5], 100))
	want, index := digest(s)
	must(t, s.Close())
	putBack()
	s = openSingle(t, path)
	if got, at := digest(s); got != want || at != index {
		t.Fatalf("digest %x at %d, want %x at %d", got, at, want, index)
	}
}

func TestBrokenSnapshotIsRefused(t *testing.T) { synctest.Test(t, brokenSnapshotIsRefused) }

func brokenSnapshotIsRefused(t *testing.T) {
	for _, file := range []string{"meta.json", "state.bin"} {
		path := filepath.Join(t.TempDir(), "data")
		s := openSingle(t, path)
		fill(t, s, 3)
		must(t, s.Snapshot())
		must(t, s.Close())
		found, err := filepath.Glob(filepath.Join(path, snapshots.DirName, "*", file))
		if err != nil || len(found) != 1 {
			t.Fatalf("found %v, %v", found, err)
		}
		must(t, os.Truncate(found[0], 0))
		if _, err = datadir.Open(path, "n1"); err == nil {
			t.Fatalf("opened with an empty %s", file)
		}
	}
}

// withSnapshot creates the directory of a node in that cluster which has taken a
// snapshot and cut its log. It also returns the directory of the snapshot.
func withSnapshot(t *testing.T, cluster string) (path, snapshot string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		must(t, s.cfg.Dir.SetCluster(cluster))
		propose(t, s, &registry.Serve{Term: s.Term(), ClusterID: cluster})
		fill(t, s, 20)
		trail(t, s, 2)
		must(t, s.Snapshot())
		must(t, s.Close())
	})
	found, err := filepath.Glob(filepath.Join(path, snapshots.DirName, "*"))
	if err != nil || len(found) != 1 {
		t.Fatalf("found %v, %v", found, err)
	}
	return path, found[0]
}

// TestEveryByteAroundASnapshot damages Raft's metadata of a snapshot, their checksum,
// and the header and length of the snapshot.
func TestEveryByteAroundASnapshot(t *testing.T) {
	storetest.SkipWithRaceDetector(t)
	path, snapshot := withSnapshot(t, "c")
	cases := 0
	for name, part := range map[string]int{"meta.json": 1 << 20, "meta.crc": 1 << 20, "state.bin": 43} {
		file := filepath.Join(snapshot, name)
		sound, err := os.ReadFile(file)
		must(t, err)
		head, rest := sound[:min(part, len(sound))], sound[min(part, len(sound)):]
		cases += storetest.EachHarm(head, func(what string, harmed []byte) {
			must(t, os.WriteFile(file, append(bytes.Clone(harmed), rest...), 0o600))
			_, err := datadir.Open(path, "n1")
			storetest.RefusedWith(t, name+": "+what, filepath.Base(snapshot), err)
		})
		must(t, os.WriteFile(file, sound, 0o600))
	}
	must(t, openDir(t, path).Close())
	t.Logf("%d refused", cases)
}

// TestSnapshotInNeedIsChecked: if state.db is older than the snapshot, the whole
// snapshot is verified.
func TestSnapshotInNeedIsChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		fill(t, s, 3)
		must(t, s.machine.flush())
		putBack := storetest.CopyOf(t, path, statedb.FileName)
		fill(t, s, 6)
		must(t, s.Snapshot())
		must(t, s.Close())
		putBack()
	})
	found, _ := filepath.Glob(filepath.Join(path, snapshots.DirName, "*", "state.bin"))
	sound, err := os.ReadFile(found[0])
	must(t, err)
	for at := 60; at < len(sound); at += 1 + len(sound)/50 {
		harmed := bytes.Clone(sound)
		harmed[at] ^= 4
		must(t, os.WriteFile(found[0], harmed, 0o600))
		d, err := datadir.Open(path, "n1")
		must(t, err)
		_, transport := raft.NewInmemTransport("n1")
		_, err = Open(Config{Dir: d, Transport: transport, Logger: slog.New(slog.DiscardHandler)})
		storetest.RefusedWith(t, fmt.Sprint("byte ", at), snapshots.DirName, err)
		must(t, d.Close())
	}
	must(t, os.WriteFile(found[0], sound, 0o600))
	synctest.Test(t, func(t *testing.T) { must(t, openSingle(t, path).Close()) })
}

// TestSwappedSnapshots: snapshots from a node of another cluster are refused, and this
// node's log is not cut because of them.
func TestSwappedSnapshots(t *testing.T) {
	path, own := withSnapshot(t, "c")
	_, other := withSnapshot(t, "d")
	log, err := os.ReadFile(filepath.Join(path, raftlog.FileName))
	must(t, err)
	must(t, os.RemoveAll(own))
	foreign := filepath.Join(filepath.Dir(own), "9-999999-1790000000000")
	must(t, os.Rename(other, foreign))
	_, err = datadir.Open(path, "n1")
	storetest.RefusedWith(t, "foreign snapshots", filepath.Base(foreign), err)
	if after, err := os.ReadFile(filepath.Join(path, raftlog.FileName)); err != nil || !bytes.Equal(after, log) {
		t.Errorf("the log was changed (%v)", err)
	}
}

// TestOlderNodeFile puts back a node.json from before the node belonged to a cluster.
func TestOlderNodeFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		putBack := storetest.CopyOf(t, path, datadir.NodeFileName)
		must(t, s.cfg.Dir.SetCluster("c"))
		propose(t, s, &registry.Serve{Term: s.Term(), ClusterID: "c"})
		fill(t, s, 1)
		must(t, s.Close())
		putBack()
	})
	d, err := datadir.Open(path, "n1")
	must(t, err)
	_, transport := raft.NewInmemTransport("n1")
	_, err = Open(Config{Dir: d, Transport: transport, Logger: slog.New(slog.DiscardHandler)})
	storetest.RefusedWith(t, "older node.json", datadir.NodeFileName, err)
	must(t, d.Close())
}
