package raftstore

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// cutOffFollower returns a cluster with a follower that needs a snapshot once it is connected.
func cutOffFollower(t *testing.T) (*cluster, *member) {
	t.Helper()
	c := newCluster(t, "n1", "n2", "n3")
	l := c.leader().Store
	fill(t, l, 3)
	c.same()
	c.connect("n3", false)
	fill(t, l, 3)
	trail(t, l, 1)
	must(t, l.Snapshot())
	return c, c.nodes["n3"]
}

// pausedSnapshots makes the own snapshots of a store wait in Create, or after Close.
type pausedSnapshots struct {
	raft.SnapshotStore
	index                uint64 // of the own snapshot
	inCreate, afterClose func()
}

func (p pausedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := p.SnapshotStore.Create(version, index, term, c, at, trans)
	if err != nil || index != p.index {
		return sink, err
	}
	p.inCreate()
	return pausedSink{sink, p.afterClose}, nil
}

type pausedSink struct {
	raft.SnapshotSink
	afterClose func()
}

func (s pausedSink) Close() error {
	defer s.afterClose()
	return s.SnapshotSink.Close()
}

// awaitInstallation waits for a minute at most until f has installed a snapshot. It cannot poll by
// the clock, which stands still while the replaced state.db waits for its reader.
func awaitInstallation(t *testing.T, f *member, done func() bool) {
	if err := f.machine.flush(); err != nil { // else the installation would drop the capture
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if f.AwaitIndex(ctx, f.Applied()+1) == nil {
		for !done() {
			runtime.Gosched()
		}
	}
}

func TestSlowOwnSnapshotKeepsTheInstalledOne(t *testing.T) {
	for _, stage := range []string{"copying", "closed"} {
		t.Run(stage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, f := cutOffFollower(t)
				const last = "last_snapshot_index"
				want := c.nodes["n1"].raft.Stats()[last]
				pauseAt := func(at string) func() {
					return func() {
						if at == stage {
							awaitInstallation(t, f, func() bool { return f.raft.Stats()[last] == want })
						}
					}
				}
				f.snapshots.Files = pausedSnapshots{f.snapshots.Files, f.Applied(), pauseAt("copying"), pauseAt("closed")}
				taken := make(chan error)
				go func() { taken <- f.Snapshot() }()
				synctest.Wait()
				c.connect("n3", true)
				if err := <-taken; errors.Is(err, ErrClosed) || (err == nil) != (stage == "closed") {
					t.Errorf("the own snapshot: %v", err)
				}
				time.Sleep(time.Minute)
				c.same()
				if got := f.raft.Stats()[last]; got != want {
					t.Errorf("Raft's last snapshot ends at entry %s, the installed one at %s", got, want)
				}
			})
		})
	}
}
