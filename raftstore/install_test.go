package raftstore

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// TestAnInstallationWaitsForNoReader: a reader of the old file, such as a backup,
// neither delays an installation nor loses the file.
func TestAnInstallationWaitsForNoReader(t *testing.T) {
	m, source := newMachine(t), newMachine(t)
	source.apply(t, 9, grant("new"))
	var stream, old sink
	snapshot, err := source.Snapshot()
	must(t, err)
	defer snapshot.Release()
	must(t, snapshot.Persist(&stream))

	m.apply(t, 1, grant("old"))
	reader, err := m.Snapshot()
	must(t, err)
	must(t, m.flush())
	done := make(chan error, 1)
	go func() { done <- m.Restore(io.NopCloser(&stream)) }()
	select {
	case err := <-done:
		must(t, err)
	case <-time.After(unhurried):
		t.Error("it waits for the reader")
	}
	must(t, reader.Persist(&old))
	reader.Release()
	other := newMachine(t)
	must(t, other.Restore(io.NopCloser(&old)))
	if _, ok := other.replica.Leases().Get("default", "old"); !ok || m.applied.Load() != 9 {
		t.Errorf("the reader's lease is there: %v; applied %d", ok, m.applied.Load())
	}
}

// TestAnElectionDoesNotWaitForASnapshot: the leader is lost while it sends a snapshot
// to a follower, and the others need that follower's vote to elect another leader.
func TestAnElectionDoesNotWaitForASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		fill(t, l.Store, 3)
		c.same()
		follower := c.other(l)
		configuration := l.raft.GetConfiguration()
		must(t, configuration.Error())
		_, frozen := raft.NewInmemTransportWithTimeout("frozen", time.Hour)
		frozen.Connect(raft.ServerAddress(follower.transport.LocalAddr()), follower.transport)
		data, unfreeze := io.Pipe()
		sent := make(chan error)
		go func() {
			sent <- frozen.InstallSnapshot(raft.ServerID(follower.id), follower.transport.LocalAddr(), &raft.InstallSnapshotRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.id), Addr: []byte(l.transport.LocalAddr())},
				Term:      l.Term(), SnapshotVersion: raft.SnapshotVersionMax, LastLogIndex: 1000, LastLogTerm: l.Term(), Size: 1 << 30,
				Configuration: raft.EncodeConfiguration(configuration.Configuration()), ConfigurationIndex: 1,
			}, new(raft.InstallSnapshotResponse), data)
		}()
		_, err := unfreeze.Write(make([]byte, 100))
		must(t, err)

		lost := time.Now()
		for name, m := range c.nodes {
			if m == l {
				c.stop(name)
			}
		}
		c.leader()
		if took := time.Since(lost); took > 5*time.Second {
			t.Errorf("another leader after %v", took)
		}
		must(t, unfreeze.CloseWithError(errors.New("thawed")))
		if err := <-sent; err == nil {
			t.Error("a part of a snapshot was installed")
		}
		synctest.Wait()
		if n := storetest.Spools(t, follower.cfg.Dir.Path()); n > 0 {
			t.Errorf("%d files of it are left", n)
		}
		c.same()
	})
}

// TestASnapshotOfThePastIsSkipped: a late snapshot, from an attempt that the leader has
// given up, must not remove entries that the follower has acknowledged since.
func TestASnapshotOfThePastIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		fill(t, l.Store, 3)
		must(t, l.Snapshot())
		kept, err := l.snapshots.List()
		must(t, err)
		meta, data, err := l.snapshots.Open(kept[0].ID)
		must(t, err)
		defer data.Close()
		fill(t, l.Store, 5)
		c.same()

		follower := c.other(l)
		_, before := follower.log.Bounds()
		_, late := raft.NewInmemTransportWithTimeout("late", time.Hour)
		late.Connect(follower.transport.LocalAddr(), follower.transport)
		var response raft.InstallSnapshotResponse
		err = late.InstallSnapshot(raft.ServerID(follower.id), follower.transport.LocalAddr(), &raft.InstallSnapshotRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.id), Addr: []byte(l.transport.LocalAddr())},
			Term:      l.Term(), SnapshotVersion: meta.Version, LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
			Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
		}, &response, data)
		if err != nil || !response.Success {
			t.Errorf("got %+v, %v: a leader would send the snapshot again", response, err)
		}
		if _, last := follower.log.Bounds(); last < before || follower.restored.Load() > 0 {
			t.Fatalf("the log ends with entry %d, before with %d; %d snapshots were installed", last, before, follower.restored.Load())
		}
		c.same()
	})
}
