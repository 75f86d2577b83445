package raftstore

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// Raft passes a barrier without the state machine, so its index may be ahead of the leader's disk.
func TestSnapshotWaitsForTheLeadersWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1")
		n1 := c.leader()
		time.Sleep(time.Second)
		n1.disk.OnFatal = nil
		onAppend(n1, func() error { time.Sleep(time.Second); return syscall.EIO })
		must(t, n1.raft.Barrier(0).Error())
		snapshot, err := n1.machine.Snapshot()
		if err == nil {
			snapshot.Release() // or Close would wait for its transaction
		}
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want the error of the write", err)
		}
		delete(c.nodes, "n1")
		if err := n1.Close(); !errors.Is(err, ErrDisk) {
			t.Errorf("Close: %v", err)
		}
	})
}
