package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/watch"
)

// maxClockLag is how late the replica's time may be after Await. With a lower limit, slow disks would make
// every leader read commit an entry.
const maxClockLag = 5 * time.Second

// Await waits until this replica is fresh enough for a read of that consistency. Writes take their
// time from the replica after it, so a replica whose time may be late asks for a new entry.
func (n *Node) Await(ctx context.Context, level api.Consistency) error {
	if level == api.Local {
		return nil
	}
	index, err := n.readIndex(ctx, level == api.Linearizable || n.pulses.ClockLag() > maxClockLag)
	if err != nil {
		return err
	}
	switch err := n.store.AwaitIndex(ctx, index); {
	case errors.Is(err, raftstore.ErrTooMany):
		return fmt.Errorf("%w: %w", api.ErrOverloaded, err)
	case err != nil:
		return fmt.Errorf("%w: this node did not reach the leader's index %d in time", api.ErrNoLeader, index)
	}
	return nil
}

// readIndex returns the index that this replica must have applied before it answers a
// read. It asks the leader, which may be this node, until ctx ends.
func (n *Node) readIndex(ctx context.Context, linearizable bool) (uint64, error) {
	for {
		index, err := n.tryReadIndex(ctx, linearizable)
		if err == nil || errors.Is(err, api.ErrOverloaded) {
			return index, err
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			return 0, err
		}
	}
}

func (n *Node) tryReadIndex(ctx context.Context, linearizable bool) (uint64, error) {
	if n.store.IsLeader() {
		return n.leaderReadIndex(ctx, linearizable)
	}
	link := n.uplink.Link()
	if link == nil {
		return 0, apiError{fmt.Errorf("%s has no connection to a leader", n.cfg.NodeID), api.ErrNoLeader}
	}
	index, err := link.ReadIndex(ctx, linearizable)
	return index, toAPIError(err)
}

// leaderReadIndex returns the leader's read index: what it has applied, if it works and holds the leader
// lease. Otherwise, and with linearizable, it is the index of an entry that was proposed after the call.
func (n *Node) leaderReadIndex(ctx context.Context, linearizable bool) (uint64, error) {
	term := n.terms.Serving()
	if term == 0 {
		return 0, apiError{fmt.Errorf("%s does not serve as leader", n.cfg.NodeID), api.ErrNoLeader}
	}
	if n.Overloaded() {
		return 0, toAPIError(fmt.Errorf("%w: too many renewals are waiting on %s", collector.ErrOverloaded, n.cfg.NodeID))
	}
	if !linearizable && n.mayServeReads() && n.store.HoldsLease(term) {
		n.store.SetThrifty(false) // a follower may wait for this index
		return n.store.Applied(), nil
	}
	index, err := n.collector.Barrier(ctx)
	return index, toAPIError(err)
}

// mayServeReads reports whether this leader applies entries, and its disk takes writes in time. A slow
// disk makes others elect a successor, unless there are no other voters.
func (n *Node) mayServeReads() bool {
	return n.store.Stuck() == nil && (n.store.DiskWait() < expiry.StallAfter || n.store.IsSoleVoter())
}

// AwaitRevision waits until this replica has applied that revision.
func (n *Node) AwaitRevision(ctx context.Context, revision uint64) error {
	switch err := n.store.AwaitRevision(ctx, revision); {
	case errors.Is(err, raftstore.ErrTooMany):
		return fmt.Errorf("%w: %w", api.ErrOverloaded, err)
	case err != nil:
		return fmt.Errorf("%w: revision %d has not been applied here", api.ErrTooStale, revision)
	}
	return nil
}

// Hub returns the hub, which publishes the events that this replica applies.
func (n *Node) Hub() *watch.Hub { return n.hub }

func (n *Node) eventsAfter(after uint64, limit int) (events []history.Event, oldest uint64, kept bool) {
	n.store.View(func(r *registry.Replica, _ time.Duration) {
		events, kept = r.History().EventsAfter(after, limit)
		oldest = r.History().OldestEvent()
	})
	return events, oldest, kept
}

func (n *Node) siftEvents(sv *history.BlockFilter, after uint64, limit int) (events []history.Event, upTo uint64, kept bool) {
	n.store.View(func(r *registry.Replica, _ time.Duration) {
		events, upTo, kept = r.History().FilterEvents(sv, after, limit)
	})
	return events, upTo, kept
}

// Record returns a message's body, or the reason of its last nack.
func (n *Node) Record(kind record.Kind, key []byte) ([]byte, bool, error) {
	return n.store.Record(kind, key)
}

func (n *Node) currentRevision() uint64 { return readReplica(n, (*registry.Replica).Revision) }
