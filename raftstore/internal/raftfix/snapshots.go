package raftfix

import (
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/chanlock"
)

// OrderedFSM is the state machine as Raft gets it. It keeps this node's own snapshots from
// ending after a newer one was installed. Raft would take the own one for its last snapshot
// (hashicorp/raft#248), and as a leader send the installed one to a follower again and again.
type OrderedFSM struct {
	raft.BatchingFSM
	InstallLock chanlock.Lock   // held while a snapshot of the leader is installed
	Stopping    <-chan struct{} // closed after Raft was told to stop
	// CheckNewest returns an error if a newer snapshot exists than the one with that id.
	CheckNewest func(id string) error
}

// Snapshot implements raft.FSM.
func (m OrderedFSM) Snapshot() (raft.FSMSnapshot, error) {
	snapshot, err := m.BatchingFSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return &orderedSnapshot{FSMSnapshot: snapshot, fsm: m}, nil
}

// orderedSnapshot holds InstallLock from the end of its copy until Release. In
// between, Raft closes the sink, makes the snapshot its last one, and cuts the log.
type orderedSnapshot struct {
	raft.FSMSnapshot
	fsm    OrderedFSM
	locked bool
}

// Persist writes the snapshot. It fails if a newer one was installed meanwhile.
func (s *orderedSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.FSMSnapshot.Persist(sink); err != nil {
		return err
	}
	select {
	case s.fsm.InstallLock <- struct{}{}:
		s.locked = true
	case <-s.fsm.Stopping: // an installation may be waiting for Raft, which waits for Persist
		return ErrClosed
	}
	return s.fsm.CheckNewest(sink.ID())
}

// Release implements raft.FSMSnapshot.
func (s *orderedSnapshot) Release() {
	if s.locked {
		s.fsm.InstallLock.Unlock()
	}
	s.FSMSnapshot.Release()
}
