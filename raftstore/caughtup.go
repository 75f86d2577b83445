package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry"
)

// caughtUpName is the file with the index that the replica had when this node first
// caught up with a leader. The index is not in node.json, because earlier programs
// refuse a node.json with a field that they do not know. A directory without this file
// is valid: the node then asks a leader before it answers requests.
const caughtUpName = "caught-up"

// NoteCaughtUp stores durably that this node has caught up with a leader, and the index
// of its replica. One call is enough for the life of a data directory.
func (s *Store) NoteCaughtUp() error {
	s.dirMu.Lock()
	defer s.dirMu.Unlock()
	if s.dirClosed {
		return ErrClosed
	}

	d := s.cfg.Dir
	index, err := s.machine.flushIndex() // a restart must find a state that is as new as the note
	if err != nil {
		return err
	}
	return d.writeFile(caughtUpName, encodeCaughtUp(d.Identity().Incarnation, index))
}

// HadCaughtUp says whether the replica is at least as new as when this node first
// caught up with a leader. If so, the replica shows a complete earlier state of the
// cluster, not one from the middle of the first replication.
//
// noted is false if NoteCaughtUp was never called for this directory. Then the vote of
// this node decides: a node gets its vote when it has nearly caught up, so that a
// replica which is newer than the entry with the vote has all that the leader had then.
func (s *Store) HadCaughtUp() (caughtUp, noted bool, err error) {
	index, noted, err := s.cfg.Dir.caughtUpIndex()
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
	snapshot := s.cfg.Dir.snapshot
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
	for i := max(has, s.cfg.Dir.snapshot.Index) + 1; i <= index; i++ {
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

// caughtUpIndex reads the index that NoteCaughtUp stored. It ignores a file that is
// damaged or belongs to another incarnation of the node.
func (d *Dir) caughtUpIndex() (index uint64, noted bool, err error) {
	b, err := os.ReadFile(filepath.Join(d.path, caughtUpName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, fmt.Errorf("read %s: %w", caughtUpName, err)
	}
	incarnation := d.Identity().Incarnation
	if _, err := fmt.Sscanf(string(b), "%d", &index); err != nil || string(b) != string(encodeCaughtUp(incarnation, index)) {
		return 0, false, nil
	}
	return index, true, nil
}

func encodeCaughtUp(incarnation string, index uint64) []byte {
	text := fmt.Sprintf("%d %s", index, incarnation)
	return fmt.Appendf(nil, "%s %08x\n", text, crc32.Checksum([]byte(text), format.Castagnoli))
}
