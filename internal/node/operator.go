package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Backup returns a copy of this node's replica.
func (n *Node) Backup() (api.Backup, error) { return n.backups.Backup() }

// Restore makes a backup the state of the cluster. It returns when this node has it.
func (n *Node) Restore(ctx context.Context, r io.Reader, force bool) (wire.Restored, error) {
	return n.backups.Restore(ctx, r, force)
}

// RemoveNode takes a node out of Raft's configuration.
func (n *Node) RemoveNode(ctx context.Context, id string) error {
	const completeWithin = 30 * time.Second
	ctx, cancel := n.extendDeadline(ctx)
	defer cancel()
	return runOrder(ctx, func() error {
		return withTimeout(completeWithin, func(ctx context.Context) error { return n.members.RemoveNode(ctx, id) })
	})
}

// Transfer hands the leadership to another voter, and returns when this node knows the
// new leader. If to is not empty, it is the node that is to lead.
func (n *Node) Transfer(ctx context.Context, to string) error {
	ctx, cancel := n.extendDeadline(ctx)
	defer cancel()
	before, _ := n.store.Leader()
	done, confirmed := make(chan error, 1), false
	n.workers.Go(func() { done <- n.members.Transfer(ctx, to) })
	for range backoff.Ticks(ctx, expiry.TickEvery) {
		if len(done) > 0 { // a former leader whose disk hangs responds long after the election
			if err := <-done; err != nil {
				return toOperatorError(err)
			}
			confirmed = true
		}
		switch leader, _ := n.store.Leader(); {
		case leader == "" || n.Status().Leader != peer.NodeOf(leader):
		case leader != before && to != "" && peer.NodeOf(leader) != to:
			return wire.NewProblem(wire.CodeNoLeader, fmt.Sprintf("%s was elected instead of %s; repeat the transfer", peer.NodeOf(leader), to))
		case leader != before || confirmed && peer.NodeOf(leader) == to:
			return nil
		}
	}
	return wire.NewProblem(wire.CodeNoLeader, "no voter has taken over yet; rollcall cluster status shows the outcome")
}

// extendDeadline gives an operator's request the time for several commits or an election, if a quorum
// responds before its usual deadline. So a minority still refuses it as quickly as any write.
func (n *Node) extendDeadline(request context.Context) (context.Context, context.CancelFunc) {
	const orderTimeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(request), orderTimeout)
	began := time.Now()
	stop := context.AfterFunc(request, func() {
		if s := n.Status(); !s.StalenessKnown || s.Staleness >= time.Since(began) {
			cancel()
		}
	})
	return ctx, func() { stop(); cancel() }
}

// runOrder carries out an order of an operator. It returns when ctx ends, since Raft does
// not answer while a disk hangs; the order may still take effect then.
func runOrder(ctx context.Context, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }() // ends with the store, if not before
	select {
	case err := <-done:
		return toOperatorError(err)
	case <-ctx.Done():
		return fmt.Errorf("%w: the request may still take effect: %w", api.ErrNoLeader, context.Cause(ctx))
	}
}

// toOperatorError maps errors of membership to those of the API.
func toOperatorError(err error) error {
	kept, isKept := errors.AsType[*membership.StillLeadingError](err)
	switch {
	case err == nil:
		return nil
	case isKept:
		return wire.NewProblem(wire.CodeNoLeader, kept.Error())
	case errors.Is(err, membership.ErrUnknownNode):
		return fmt.Errorf("%w: %w", api.ErrUnknownNode, err)
	case errors.Is(err, membership.ErrNoLeader):
		return apiError{err, api.ErrNoLeader}
	default:
		return fmt.Errorf("%w: %w", api.ErrRefused, err)
	}
}

func withTimeout(d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return f(ctx)
}
