package raftlog

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/replication"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// TestTheLogIsKeptBehindASnapshotOnItsWay: otherwise a follower behind a slow link
// would get one snapshot after the other.
func TestTheLogIsKeptBehindASnapshotOnItsWay(t *testing.T) {
	log := openLog(t, t.TempDir())
	must(t, log.StoreLogs(storetest.Commands(1, 100)))
	cut := func(high, wantFirst uint64) {
		t.Helper()
		must(t, log.DeleteRange(1, high))
		if first, _ := log.Bounds(); first != wantFirst {
			t.Errorf("cut up to %d, the log begins at %d, want %d", high, first, wantFirst)
		}
	}
	_, memory := raft.NewInmemTransport("a")
	_, other := raft.NewInmemTransport("b")
	memory.Connect("b", other)
	transport := replication.NewTransport(memory, replication.Config{Log: log})
	refuse := func() {
		rpc := <-other.Consumer()
		rpc.Respond(&raft.InstallSnapshotResponse{}, nil)
	}
	send := func(index uint64) {
		go refuse()
		must(t, transport.InstallSnapshot("b", "b", &raft.InstallSnapshotRequest{LastLogIndex: index}, new(raft.InstallSnapshotResponse), nil))
	}
	cut(10, 11)
	send(40)
	cut(60, 40)
	cut(70, 40)
	pipeline, err := transport.AppendEntriesPipeline("b", "b") // the follower has caught up
	must(t, err)
	must(t, pipeline.Close())
	cut(70, 71)
	send(75)
	log.appended.Add(keptForLaggards + 1)
	cut(90, 91)
	send(95)
	must(t, log.DeleteRange(1, 100)) // this node has installed a snapshot itself
	if log.EntryCount() > 0 {
		t.Errorf("%d entries are left", log.EntryCount())
	}
}
