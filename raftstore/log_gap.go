package raftstore

import (
	"encoding/binary"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// hasReinstallGap recognizes the directory of a follower that, under an earlier release,
// installed the same snapshot twice and so lost the entries between that snapshot and its
// log. The leader can send them again.
//
// A deleted snapshot leaves a gap, too, but with a state.db that is newer than the
// remaining snapshot. That directory is refused.
func hasReinstallGap(dir string, logs *logCheck, state *imageCheck, s raft.SnapshotMeta) bool {
	if logs.head.First <= s.Index+1 || state.head.Index > s.Index || len(s.Configuration.Servers) < 2 {
		return false
	}
	entries, err := os.ReadDir(filepath.Join(dir, snapshotsName))
	copies := 0
	for _, e := range entries {
		if term, index, ok := parseSnapshotName(e.Name()); ok && term == s.Term && index == s.Index {
			copies++
		}
	}
	return err == nil && copies > 1
}

// keyVoteFloor is the key of the voteFloor among Raft's own values.
const keyVoteFloor = "VoteFloor"

// voteFloor is the last entry that dropAfterGap deleted; zero on most nodes. The entry may
// have been committed with this node's acknowledgement, so the node must not help to elect
// a candidate with an older log, not even itself.
type voteFloor struct{ term, index uint64 }

// dropAfterGap deletes a log that does not continue the snapshot.
func (s *logStore) dropAfterGap() error {
	first, last := s.bounds()
	var l raft.Log
	if err := s.GetLog(last, &l); err != nil {
		return err
	}
	floor := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, l.Term), l.Index)
	if err := s.Set([]byte(keyVoteFloor), floor); err != nil {
		return err
	}
	return s.DeleteRange(first, last)
}

func (s *logStore) voteFloor() voteFloor {
	b, _ := s.Get([]byte(keyVoteFloor)) // reads memory, and never fails
	if len(b) != 16 {
		return voteFloor{}
	}
	return voteFloor{term: binary.BigEndian.Uint64(b), index: binary.BigEndian.Uint64(b[8:])}
}

// restrict presents a log that ends below the floor as empty, so that Raft denies the vote.
func (f voteFloor) restrict(term, index uint64) (uint64, uint64) {
	if term < f.term || term == f.term && index < f.index {
		return 0, 0
	}
	return term, index
}

func (f voteFloor) restrictVote(req raft.RequestVoteRequest) *raft.RequestVoteRequest {
	req.LastLogTerm, req.LastLogIndex = f.restrict(req.LastLogTerm, req.LastLogIndex)
	return &req
}

func (f voteFloor) restrictPreVote(req raft.RequestPreVoteRequest) *raft.RequestPreVoteRequest {
	req.LastLogTerm, req.LastLogIndex = f.restrict(req.LastLogTerm, req.LastLogIndex)
	return &req
}
