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
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

// replaceText replaces every occurrence of a text in a file, in place.
func replaceText(t *testing.T, path, from, to string) {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	if !bytes.Contains(content, []byte(from)) {
		t.Fatalf("%s lacks %q", path, from)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.Write(bytes.ReplaceAll(content, []byte(from), []byte(to)))
	must(t, errors.Join(err, f.Close()))
}

// snapshotDamages are ways to damage the snapshot whose state.bin is at path.
var snapshotDamages = map[string]func(t *testing.T, path string){
	"changed record":  func(t *testing.T, path string) { replaceText(t, path, "web-2", "wEb-2") },
	"truncated":       func(t *testing.T, path string) { must(t, os.Truncate(path, 5000)) },
	"missing content": func(t *testing.T, path string) { must(t, os.Remove(path)) },
	"changed member": func(t *testing.T, path string) {
		replaceText(t, filepath.Join(filepath.Dir(path), "meta.json"), `"n1/`, `"n7/`)
	},
	"unreadable metadata": func(t *testing.T, path string) {
		replaceText(t, filepath.Join(filepath.Dir(path), "meta.json"), "{", "[")
	},
}

func newestSnapshotID(t *testing.T, s *Store) string {
	t.Helper()
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		t.Fatalf("got the snapshots %v and %v, want at least one", list, err)
	}
	return list[0].ID
}

// awaitCatchUp adds an empty node to a cluster, and waits until it has the leader's state.
func (c *cluster) awaitCatchUp(name string) {
	c.t.Helper()
	l, fresh := c.leader(), c.open(name)
	must(c.t, l.AddNonvoter(fresh.id, name))
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	must(c.t, fresh.AwaitIndex(ctx, l.Applied()))
	c.same()
}

func TestDamagedSnapshotIsRefusedAtTheStart(t *testing.T) {
	for name, harm := range snapshotDamages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := t.TempDir()
				s := openSingle(t, path)
				fill(t, s, 3)
				state := newestState(t, s)
				must(t, s.Close())
				must(t, datadir.VerifySnapshot(path))
				harm(t, state)

				found := datadir.VerifySnapshot(path)
				d, err := datadir.Open(path, "n1")
				if err == nil {
					defer d.Close()
					_, transport := raft.NewInmemTransport("n1")
					if s, err = Open(Config{Dir: d, Transport: transport}); err == nil {
						must(t, s.Close())
					}
				}
				for _, err := range []error{found, err} {
					if d, ok := errors.AsType[*damage.Error](err); !ok || !strings.HasPrefix(d.Path, filepath.Dir(state)) {
						t.Errorf("got %v, want a damage.Error of the snapshot", err)
					}
				}
			})
		})
	}
}

func TestDamagedSnapshotIsReplacedForAFollower(t *testing.T) {
	run := func(name string, harm func(*testing.T, string)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "n1")
				l := c.leader().Store
				trail(t, l, 1)
				fill(t, l, 3)
				must(t, l.Snapshot()) // the log does not continue this one
				fill(t, l, 3)
				state := newestState(t, l)
				time.Sleep(time.Millisecond) // a snapshot's name contains its time, and the replacement needs a new name
				harm(t, state)
				c.awaitCatchUp("n2")
				time.Sleep(time.Second)
				if _, err := os.Stat(filepath.Dir(state)); err == nil {
					t.Error("the damaged snapshot is kept")
				}
				c.stop("n1")
				c.open("n1")
			})
		})
	}
	for name, harm := range snapshotDamages {
		run(name, harm)
	}
	run("moved away", func(t *testing.T, path string) {
		must(t, os.Rename(filepath.Dir(path), filepath.Join(t.TempDir(), "away")))
	})
	run("all moved away", func(t *testing.T, path string) {
		must(t, os.Rename(filepath.Dir(filepath.Dir(path)), filepath.Join(t.TempDir(), "away")))
	})
}

func TestDamagedSnapshotIsReplacedAlthoughNobodyNeedsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		s := openSingle(t, path)
		fill(t, s, 3)
		replaceText(t, newestState(t, s), "web-2", "wEb-2")
		if d, ok := errors.AsType[*damage.Error](datadir.VerifySnapshot(path)); !ok || !strings.HasPrefix(d.Remedy, "keep the node running") {
			t.Errorf("VerifySnapshot = %v", d)
		}
		time.Sleep(snapshots.VerifyEvery + time.Second)
		must(t, datadir.VerifySnapshot(path))
	})
}

func TestSnapshotOfADamagedStateIsReportedAndNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, tasks := t.TempDir(), new(failing.Tasks)
		s := openSingle(t, path, func(c *Config) { c.Failing = tasks })
		fill(t, s, 3)
		must(t, s.Snapshot())
		time.Sleep(time.Second)
		replaceText(t, filepath.Join(path, statedb.FileName), "web-2", "wEb-2")
		must(t, s.Snapshot())
		_, source, err := s.snapshots.Open(newestSnapshotID(t, s)) // as Raft does to send it
		must(t, err)
		must(t, source.Close())
		time.Sleep(10 * time.Second)
		if list := tasks.List(); len(list) != 1 || !strings.Contains(list[0].Cause, "damaged state.db") {
			t.Errorf("failing tasks: %+v", list)
		}
		if _, err := s.snapshots.List(); err == nil {
			t.Error("Raft is offered the snapshot")
		}
		replaceText(t, filepath.Join(path, statedb.FileName), "wEb-2", "web-2")
		time.Sleep(time.Minute)
		if list := tasks.List(); len(list) > 0 {
			t.Errorf("failing tasks after the repair: %+v", list)
		}
	})
}
