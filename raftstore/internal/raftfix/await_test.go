package raftfix

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// The bubble fails if a goroutine stays behind.
func TestAwaitLeavesNoGoroutineWhenRaftDropsAFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, store := raft.DefaultConfig(), raft.NewInmemStore()
		cfg.LocalID, cfg.LogOutput = "n1", io.Discard
		cfg.BatchApplyCh = true
		_, transport := raft.NewInmemTransport("")
		r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}
		stopped := make(chan struct{})
		close(stopped)
		for range 64 { // Raft chooses at random between queueing a request and refusing it
			if Await("transfer", r.LeadershipTransfer(), stopped) == nil || Result(r.Apply(nil, 0), stopped) == nil {
				t.Fatal("a request succeeded after the shutdown")
			}
		}
	})
}
