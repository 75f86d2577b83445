package replication

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// announceCommits tells the follower as soon as the entries up to the end of a request are
// committed. Raft would do so only with the next entries or after CommitTimeout, and a write
// through the follower, or a long poll there, would wait that long. A thrifty leader announces nothing.
//
// It returns when the log has more entries, whose request carries the commit index, and after
// repeatAfter at the latest. Only a committed entry of the request's own term counts: a leader that
// was deposed may apply entries of its successor, which say nothing about its own.
func (p *quietPipeline) announceCommits(sent *raft.AppendEntriesRequest) error {
	entry := sent.Entries[len(sent.Entries)-1]
	last := position{entry.Index, entry.Term}
	timeout := time.NewTimer(repeatAfter)
	defer timeout.Stop()
	if _, stored := p.Log.Bounds(); stored == last.index { // else the follower is catching up
		p.pauseIfSurplus()
	}
	for p.sentCommitIndex < last.index {
		changed := p.Progress.nextChange()
		if _, stored := p.Log.Bounds(); stored > last.index {
			return nil
		}
		if committed := p.Progress.lastCommitted(); committed.term == sent.Term && committed.index > p.sentCommitIndex && !p.Progress.isThrifty() {
			p.sentCommitIndex = min(committed.index, last.index)
			notice := &raft.AppendEntriesRequest{
				RPCHeader: sent.RPCHeader, Term: sent.Term, PrevLogEntry: last.index, PrevLogTerm: last.term, LeaderCommitIndex: p.sentCommitIndex,
			}
			if _, err := p.AppendPipeline.AppendEntries(notice, new(raft.AppendEntriesResponse)); err != nil {
				return fmt.Errorf("announce commit index %d: %w", p.sentCommitIndex, err)
			}
			continue
		}
		select {
		case <-changed:
		case <-timeout.C:
			return nil
		}
	}
	return nil
}

// awaitEntries waits until an entry is logged or applied, or a repetition is due. It reports
// whether the log has entries after the one at index sent.
func (p *quietPipeline) awaitEntries(sent uint64) bool {
	changed := p.Progress.nextChange()
	if _, stored := p.Log.Bounds(); stored > sent {
		return true
	}
	select {
	case <-changed:
	case <-time.After(p.Progress.untilRepeat()):
	}
	_, stored := p.Log.Bounds()
	return stored > sent
}
