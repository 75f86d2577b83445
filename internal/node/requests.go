package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lock"
)

// quorumTimeout is how long a request waits for a quorum. So a node without one refuses
// requests within 2 s.
const quorumTimeout = 1900 * time.Millisecond

// Do commits one command and returns when this node has applied it.
func (n *Node) Do(ctx context.Context, cmd registry.Command, opts api.CommitOptions) (registry.Result, error) {
	reserved, err := n.space.Admit(cmd)
	if err != nil {
		return registry.Result{}, err
	}
	defer n.space.Release(reserved)
	result, commit, err := n.collector.ProposeInOrder(ctx, cmd, opts.Step, opts.OnQueued)
	if err != nil {
		return result, toAPIError(n.blameRules(err))
	}
	return result, n.awaitApplied(ctx, commit)
}

func (n *Node) commit(ctx context.Context, c registry.Command) (registry.Result, error) {
	return n.Do(ctx, c, api.CommitOptions{})
}

// joinsLongQueue reports whether a command joins the queue of a lock behind other waiters. It can
// then share an entry with the next release, which halves the entries of a busy lock.
func (n *Node) joinsLongQueue(cmd registry.Command) bool {
	c, ok := cmd.(*registry.Contend)
	return ok && !c.Try && readReplica(n, func(r *registry.Replica) bool { return r.Locks().HasLongQueue(c.Grant.NS, lock.Name(c.Grant.ID)) })
}

// isCrowdAck reports whether a command is one of the many acks of a message to a large room.
func (n *Node) isCrowdAck(cmd registry.Command) bool {
	c, ok := cmd.(*registry.Ack)
	return ok && readReplica(n, func(r *registry.Replica) bool { return r.IsSharedAck(c) })
}

// awaitApplied waits until this replica has applied a commit.
func (n *Node) awaitApplied(ctx context.Context, commit collector.Commit) error {
	if err := n.store.AwaitIndex(ctx, commit.Index); err != nil {
		return fmt.Errorf("%w: committed at index %d, but this node has not applied it in time", api.ErrNoLeader, commit.Index)
	}
	return nil
}

// toAPIError maps errors of the collector to those of the API.
func toAPIError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errFrozen):
		return frozenProblem()
	case errors.Is(err, collector.ErrOverloaded):
		return apiError{err, api.ErrOverloaded}
	case errors.Is(err, collector.ErrNoLeader):
		return apiError{err, api.ErrNoLeader}
	default:
		return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
}

// apiError is an error that also counts as kind, an error of package api. Its text leaves
// out that of kind, which the API's answer has already: "no leader: no leader" would say
// nothing more.
type apiError struct {
	error
	kind error
}

// Is makes errors.Is find kind.
func (e apiError) Is(target error) bool { return target == e.kind }

// Unwrap returns the original error.
func (e apiError) Unwrap() error { return e.error }

// Overloaded tells whether so many renewals wait that everything else is refused. Refusing reads
// would not help renewals that wait for a frozen disk.
func (n *Node) Overloaded() bool { return !n.WaitsForDisk() && n.collector.ShedsCommands() }
