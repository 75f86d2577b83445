package election

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// holdPause is how often HoldForNonvoter looks at the commit index.
const holdPause = 5 * time.Millisecond

// HoldForNonvoter delays a request to a server without a vote until the changes of configuration
// and of leader in it are committed, which does not need that server. It fails if the leadership ends first.
//
// A non-voter never campaigns, and refuses candidates with shorter logs. If it were the only survivor
// with such an entry, the voters whose configuration counts its vote could never elect a leader.
func (e *Elector) HoldForNonvoter(id raft.ServerID, args *raft.AppendEntriesRequest) error {
	votes := func(m raft.Server) bool { return m.ID == id && m.Suffrage == raft.Voter }
	for _, l := range args.Entries {
		if l.Index <= args.LeaderCommitIndex || l.Type != raft.LogConfiguration && l.Type != raft.LogNoop {
			continue
		}
		<-e.running
		for ; ; time.Sleep(holdPause) {
			latest, committed := e.raft.GetConfiguration().Configuration(), l.Index <= e.cfg.Node.Committed()
			if l.Type == raft.LogConfiguration && l.Term == args.Term {
				latest = raft.DecodeConfiguration(l.Data) // Raft replicates a change before it publishes it
			}
			if !e.leads() || e.raft.CurrentTerm() != args.Term {
				return raft.ErrLeadershipLost
			}
			if committed || slices.ContainsFunc(latest.Servers, votes) {
				break
			}
		}
	}
	return nil
}
