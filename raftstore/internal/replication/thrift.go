package replication

import (
	"time"

	"github.com/hashicorp/raft"
)

// thriftPause is the time between two requests to a follower that the quorum does not need. A
// commit is that much later when one of the other followers fails or slows down.
const thriftPause = 20 * time.Millisecond

// SetThrifty sets whether the leader is thrifty. A thrifty leader announces no commits, and pauses
// between its requests to the followers that the quorum does not need.
func (n *Progress) SetThrifty(on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.thrifty && !on {
		n.needed.Broadcast()
		n.next.Broadcast()
	}
	n.thrifty = on
}

func (n *Progress) isThrifty() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.thrifty
}

// noteResponse records whether the follower has acknowledged entries only after their commit.
func (p *quietPipeline) noteResponse(entries []*raft.Log) {
	if len(entries) == 0 {
		return
	}
	n := p.Progress
	n.mu.Lock()
	defer n.mu.Unlock()
	surplus := entries[len(entries)-1].Index <= n.committed.index
	if p.surplus && !surplus {
		n.needed.Broadcast()
	}
	p.surplus = surplus
}

// pauseIfSurplus lets entries accumulate for a follower that the quorum does not need.
func (p *quietPipeline) pauseIfSurplus() {
	n := p.Progress
	n.mu.Lock()
	pauses, needed := n.thrifty && p.surplus, n.needed.Next()
	n.mu.Unlock()
	if pauses {
		select {
		case <-needed:
		case <-time.After(thriftPause):
		}
	}
}
