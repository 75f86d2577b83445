package raftstore

import (
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/datadir"
)

// state.db is older than the replica, and Raft applies the log only when a leader says what is
// committed. So the store notes each batch before readers see it, and Open replays the log up to there.

// replay applies the entries that this node is known to have applied before. Raft does not run yet.
func (s *Store) replay() {
	m := s.machine
	note, at, exact := s.cfg.Dir.OpenApplied()
	var l raft.Log
	if stored := s.stateIndex(); at.Index < stored || s.log.GetLog(at.Index, &l) != nil || l.Term != at.Term {
		at.Index, exact = stored, false
	}
	for i := m.applied.Load() + 1; i <= at.Index && s.log.GetLog(i, &l) == nil; i++ {
		if l.Type == raft.LogCommand || l.Type == raft.LogConfiguration {
			m.Apply(&l)
			m.replayed = i
			m.replica.Expiry().Tick(m.monotonicNow()) // or a long replay would count as a stall
		}
	}
	if _, last := s.log.Bounds(); !exact && s.log.SkipInternalEntries(m.applied.Load(), last) < last {
		s.doubtful = last
	}
	m.onCommitted = func(at datadir.Position) {
		s.progress.NoteCommitted(at.Index, at.Term)
		s.disk.Time("note applied", func() {
			if at.Index >= s.doubtful {
				note.Write(at)
			}
		})
	}
}

// ReplayedAll reports whether Open has applied every entry that this node had applied before. After
// a power failure that is unknown, and the replica may be older until it catches up with a leader.
func (s *Store) ReplayedAll() bool { return s.doubtful == 0 }
