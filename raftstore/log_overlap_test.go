package raftstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Raft passes a barrier without the state machine, so its index may be ahead of the leader's disk.
func TestSnapshotWaitsForTheLeadersWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1 := newCluster(t, "n1").leader()
		time.Sleep(time.Second)
		w := &leaderWrite{first: n1.raft.LastIndex() + 1, done: make(chan struct{}), err: ErrDisk}
		n1.log.unsynced.Store(w)
		defer n1.log.unsynced.Store(nil)
		time.AfterFunc(time.Second, func() { close(w.done) })
		if _, err := n1.machine.Snapshot(); !errors.Is(err, ErrDisk) {
			t.Errorf("got %v, want the error of the write", err)
		}
	})
}
