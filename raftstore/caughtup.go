package raftstore

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/registry"
)

// NoteCaughtUp stores durably that this node has caught up with a leader, and the index
// of its replica. One call is enough for the life of a data directory.
func (s *Store) NoteCaughtUp() error {
	s.dirMu.Lock()
	defer s.dirMu.Unlock()
	if s.dirClosed {
		return ErrClosed
	}

	index, err := s.machine.flushIndex() // a restart must find a state that is as new as the note
	if err != nil {
		return err
	}
	return s.cfg.Dir.SetCaughtUp(index)
}

// HadCaughtUp says whether the replica is at least as new as when this node first
// caught up with a leader. If so, the replica shows a complete earlier state of the
// cluster, not one from the middle of the first replication.
//
// noted is false if NoteCaughtUp was never called for this directory. Then the vote of
// this node decides: a node gets its vote when it has nearly caught up, so that a
// replica which is newer than the entry with the vote has all that the leader had then.
func (s *Store) HadCaughtUp() (caughtUp, noted bool, err error) {
	index, noted, err := s.cfg.Dir.CaughtUp()
	if err != nil {
		return false, false, err
	}
	known := noted
	if !noted {
		index, known = s.voteIndex()
	}
	return known && s.stateReaches(index), noted, nil
}

// voteIndex returns the index of the oldest stored configuration in which this node votes.
// Raft does not tell: the Index of its GetConfiguration is always 0 (raft 1.8.0).
func (s *Store) voteIndex() (index uint64, found bool) {
	snapshot := s.cfg.Dir.SnapshotAtOpen()
	votes := func(m raft.Server) bool { return m.ID == s.self && m.Suffrage == raft.Voter }
	if slices.ContainsFunc(snapshot.Configuration.Servers, votes) {
		return snapshot.ConfigurationIndex, true
	}
	var l raft.Log
	for index = snapshot.Index + 1; s.log.GetLog(index, &l) == nil; index++ {
		if l.Type == raft.LogConfiguration && slices.ContainsFunc(raft.DecodeConfiguration(l.Data).Servers, votes) {
			return index, true
		}
	}
	return 0, false
}

// stateReaches reports whether the replica lacks nothing up to index but renewals, which
// do not advance the index in state.db.
func (s *Store) stateReaches(index uint64) bool {
	has := s.stateIndex()
	for i := max(has, s.cfg.Dir.SnapshotAtOpen().Index) + 1; i <= index; i++ {
		var l raft.Log
		if s.log.GetLog(i, &l) != nil || mayChangeRecords(&l) {
			return false
		}
	}
	return has > 0
}

func mayChangeRecords(l *raft.Log) bool {
	if l.Type != raft.LogCommand {
		return false
	}
	e, err := registry.DecodeEntry(l.Data) // fails for a piece of a backup
	return err != nil || slices.ContainsFunc(e.Commands, registry.ChangesRecords)
}

// stateIndex returns the index of the newest entry in the replica.
func (s *Store) stateIndex() uint64 {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.machine.replica.Index()
}
