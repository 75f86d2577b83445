package raftstore

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// holdPause is how often holdForNonvoter looks at the commit index.
const holdPause = 5 * time.Millisecond

// holdForNonvoter delays a request to a server without a vote until the changes of configuration
// and of leader in it are committed, which does not need that server. It fails if the leadership ends first.
//
// A non-voter never campaigns, and refuses candidates with shorter logs. If it were the only survivor
// with such an entry, the voters whose configuration counts its vote could never elect a leader.
func (e *elector) holdForNonvoter(id raft.ServerID, args *raft.AppendEntriesRequest) error {
	votes := func(m raft.Server) bool { return m.ID == id && m.Suffrage == raft.Voter }
	for _, l := range args.Entries {
		if l.Index <= args.LeaderCommitIndex || l.Type != raft.LogConfiguration && l.Type != raft.LogNoop {
			continue
		}
		<-e.running
		for s := e.store; ; time.Sleep(holdPause) {
			latest, committed := s.raft.GetConfiguration().Configuration(), l.Index <= s.Committed()
			if l.Type == raft.LogConfiguration && l.Term == args.Term {
				latest = raft.DecodeConfiguration(l.Data) // Raft replicates a change before it publishes it
			}
			if !s.IsLeader() || s.Term() != args.Term {
				return raft.ErrLeadershipLost
			}
			if committed || slices.ContainsFunc(latest.Servers, votes) {
				break
			}
		}
	}
	return nil
}
