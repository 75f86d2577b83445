package raftstore

import "github.com/hashicorp/raft"

// DemoteVoter takes the vote from a member, which continues to get the log. It works only on
// the leader.
func (s *Store) DemoteVoter(id string) error {
	return s.awaitFuture("demote voter", s.raft.DemoteVoter(raft.ServerID(id), 0, changeTimeout))
}
