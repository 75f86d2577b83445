package raftstore

import "github.com/hashicorp/raft"

// orderedMachine is the state machine as Raft gets it. It keeps this node's own snapshots from
// ending after a newer one was installed. Raft would take the own one for its last snapshot
// (hashicorp/raft#248), and as a leader send the installed one to a follower again and again.
type orderedMachine struct {
	*machine
	store *Store
}

// Snapshot implements raft.FSM.
func (m orderedMachine) Snapshot() (raft.FSMSnapshot, error) {
	snapshot, err := m.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return &orderedSnapshot{FSMSnapshot: snapshot, store: m.store}, nil
}

// orderedSnapshot holds the receiver's installLock from the end of its copy until Release. In
// between, Raft closes the sink, makes the snapshot its last one, and cuts the log.
type orderedSnapshot struct {
	raft.FSMSnapshot
	store  *Store
	locked bool
}

// Persist writes the snapshot. It fails if a newer one was installed meanwhile.
func (s *orderedSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.FSMSnapshot.Persist(sink); err != nil {
		return err
	}
	select {
	case s.store.snapshots.receiver.installLock <- struct{}{}:
		s.locked = true
	case <-s.store.raftStopping: // an installation may be waiting for Raft, which waits for Persist
		return ErrClosed
	}
	if _, index, _ := parseSnapshotName(sink.ID()); index < s.store.keeper.current().index {
		return errReplaced
	}
	return nil
}

// Release implements raft.FSMSnapshot.
func (s *orderedSnapshot) Release() {
	if s.locked {
		s.store.snapshots.receiver.installLock.Unlock()
	}
	s.FSMSnapshot.Release()
}
