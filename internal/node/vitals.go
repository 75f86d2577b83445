package node

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// probePoll is how often Probe looks for the next round of the expiry loop.
const probePoll = 100 * time.Millisecond

// Probe returns when the node has shown that it works: its expiry loop has completed a round,
// which takes the replica's lock, and the locks of the collector and of gossip were free. It
// needs no other node. In a deadlocked node it blocks, possibly beyond the end of ctx.
func (n *Node) Probe(ctx context.Context) {
	before := n.raftStatus.Load() // each round stores a new one
	n.Status()
	n.collector.Stats()
	n.gossip.Members()
	for n.raftStatus.Load() == before && backoff.AwaitTick(ctx, probePoll) {
	}
}

// Installing reports whether the node receives a snapshot or replaces its state. That may block
// Probe for as long as a start takes.
func (n *Node) Installing() bool { return n.store.Installing() }

// Applied returns the index up to which the node has applied the log.
func (n *Node) Applied() uint64 { return n.store.Applied() }

// Behind reports whether the node follows a leader and has not caught up with it.
func (n *Node) Behind() bool {
	s := n.Status()
	return s.Leader != "" && (!s.StalenessKnown || s.Staleness > maxReadyStaleness)
}
