package raftlog

import (
	"encoding/binary"

	"github.com/hashicorp/raft"
)

// keyVoteFloor is the key of the VoteFloor among Raft's own values.
const keyVoteFloor = "VoteFloor"

// VoteFloor is the last entry that DropAfterGap deleted; zero on most nodes. The entry may
// have been committed with this node's acknowledgement, so the node must not help to elect
// a candidate with an older log, not even itself.
type VoteFloor struct{ term, index uint64 }

// DropAfterGap deletes a log that does not continue the snapshot.
func (s *Store) DropAfterGap() error {
	first, last := s.Bounds()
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

// VoteFloor returns the stored floor.
func (s *Store) VoteFloor() VoteFloor {
	b, _ := s.Get([]byte(keyVoteFloor)) // reads memory, and never fails
	if len(b) != 16 {
		return VoteFloor{}
	}
	return VoteFloor{term: binary.BigEndian.Uint64(b), index: binary.BigEndian.Uint64(b[8:])}
}

// restrict presents a log that ends below the floor as empty, so that Raft denies the vote.
func (f VoteFloor) restrict(term, index uint64) (uint64, uint64) {
	if term < f.term || term == f.term && index < f.index {
		return 0, 0
	}
	return term, index
}

// RestrictVote returns the request with an empty log if the candidate's log ends below the floor.
func (f VoteFloor) RestrictVote(req raft.RequestVoteRequest) *raft.RequestVoteRequest {
	req.LastLogTerm, req.LastLogIndex = f.restrict(req.LastLogTerm, req.LastLogIndex)
	return &req
}

// RestrictPreVote is RestrictVote for a pre-vote.
func (f VoteFloor) RestrictPreVote(req raft.RequestPreVoteRequest) *raft.RequestPreVoteRequest {
	req.LastLogTerm, req.LastLogIndex = f.restrict(req.LastLogTerm, req.LastLogIndex)
	return &req
}
