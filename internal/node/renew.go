package node

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

// errNodeStopped is the result of a refused heartbeat that the node can no longer explain.
var errNodeStopped = fmt.Errorf("%w: this node has stopped", api.ErrNoLeader)

// Renew begins a renewal, and passes its result to done within quorumTimeout. It takes no context,
// because watching whether the client hangs up would cost more than the heartbeat.
func (n *Node) Renew(r api.Renewal, done func(api.RenewalResult)) {
	began := time.Now()
	var queued collector.Renewal
	var wait time.Duration
	switch {
	case r.Batch != nil:
		queued = collector.Renewal{NS: r.NS, Group: r.Batch}
		wait = n.backgroundWait(&r)
		began = time.Now() // the wait begins after the check of all those leases
	case n.holdsEpoch(r.NS, r.ID, r.Epoch):
		queued = collector.Renewal{Epoch: r.Epoch, Seq: r.Seq}
		wait = n.backgroundWait(&r)
	default: // this replica is behind, or the lease has ended
		queued = collector.Renewal{NS: r.NS, ID: r.ID, Epoch: r.Epoch, Seq: r.Seq}
	}
	if wait > 0 {
		queued.Due = began.Add(wait)
	}

	pending := pendingRenewal{
		node:        n,
		done:        done,
		token:       r.Token,
		began:       began,
		wait:        wait,
		reportsWait: r.Wait == api.ReportedWait,
		isBatch:     r.Batch != nil,
	}
	n.collector.Renew(queued, pending.finish)
}

// holdsEpoch reports whether this replica knows that an epoch is that of an id.
func (n *Node) holdsEpoch(ns, id string, epoch uint64) (same bool) {
	n.store.View(func(r *registry.Replica, _ time.Duration) {
		holderNS, holder, ok := r.Leases().Holder(epoch)
		same = ok && holderNS == ns && holder == id
	})
	return same
}

// pendingRenewal is a renewal that the collector has. Its methods take it by value, so that it shares
// one allocation with the collector's callback.
type pendingRenewal struct {
	node  *Node
	done  func(api.RenewalResult)
	token uint64

	began       time.Time
	wait        time.Duration // the longest time for which it waits on purpose
	reportsWait bool
	isBatch     bool
}

// finish passes the collector's result on to the API. It does not block.
func (p pendingRenewal) finish(committed collector.RenewalResult) {
	result := api.RenewalResult{
		Beats:    committed.Beats,
		Revision: committed.Commit.Revision,
		Token:    p.token,
		Err:      toAPIError(committed.Err),
	}
	if p.reportsWait {
		result.Waited = timeWaited(p.began, p.wait, committed.WaitEnded)
	}

	if result.Err == nil && !p.isBatch && !result.Accepted() {
		p.finishRefused(result, committed.Commit)
		return
	}
	p.done(result)
}

// finishRefused passes a refusal on once this replica has applied the entry that explains it, so that the
// client can read the reason here. Only this rare case takes a goroutine.
func (p pendingRenewal) finishRefused(result api.RenewalResult, commit collector.Commit) {
	started := p.node.workers.Go(func() {
		ctx, cancel := context.WithDeadline(p.node.ctx, p.began.Add(quorumTimeout))
		defer cancel()
		result.Err = p.node.awaitApplied(ctx, commit)
		p.done(result)
	})
	if !started {
		result.Err = errNodeStopped
		p.done(result)
	}
}
