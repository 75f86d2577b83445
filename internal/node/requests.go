package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/groupcommit"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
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
	return ok && !c.Try && readReplica(n, func(r *registry.Replica) bool { return r.HasLongQueue(c.Grant.NS, registry.LockName(c.Grant.ID)) })
}

// isCrowdAck reports whether a command is one of the many acks of a message to a large room.
func (n *Node) isCrowdAck(cmd registry.Command) bool {
	c, ok := cmd.(*registry.Ack)
	return ok && readReplica(n, func(r *registry.Replica) bool { return r.IsCrowdAck(c) })
}

// Beat renews one lease. If this replica knows that the epoch is that of the id, the
// renewal has 16 bytes in the log; else it carries the names, and the state machine
// compares them. The wait is bounded by patience and not by ctx: to watch whether the
// client hangs up would cost more than the beat.
func (n *Node) Beat(ctx context.Context, ns, id string, epoch, seq uint64) (registry.BeatResult, uint64, error) {
	began := time.Now()
	if !n.holdsEpoch(ns, id, epoch) {
		return n.beatNamed(ctx, began, &registry.RenewNamed{NS: ns, ID: id, Epoch: epoch, Seq: seq})
	}
	result, commit, err := n.collector.Beat(n.ctx, epoch, seq)
	if err != nil {
		return result, 0, toAPIError(err)
	}
	return result, commit.Revision, n.awaitExplanation(ctx, began, result.Code, commit)
}

// awaitExplanation waits, after a refusal, until this replica has applied the entry that
// explains it, so that the client can read the reason here.
func (n *Node) awaitExplanation(ctx context.Context, began time.Time, code core.Code, commit collector.Commit) error {
	if code == core.OK || code == core.Duplicate {
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, began.Add(quorumTimeout))
	defer cancel()
	return n.awaitApplied(ctx, commit)
}

func (n *Node) holdsEpoch(ns, id string, epoch uint64) (same bool) {
	n.store.View(func(r *registry.Replica, _ time.Duration) {
		holderNS, holder, ok := r.Leases().Holder(epoch)
		same = ok && holderNS == ns && holder == id
	})
	return same
}

func (n *Node) beatNamed(ctx context.Context, began time.Time, cmd *registry.RenewNamed) (registry.BeatResult, uint64, error) {
	result, commit, err := n.collector.Propose(ctx, cmd)
	if err != nil {
		return registry.BeatResult{}, 0, toAPIError(err)
	}
	if len(result.Beats) != 1 {
		return registry.BeatResult{}, 0, fmt.Errorf("renewal of %s/%s returned %d results", cmd.NS, cmd.ID, len(result.Beats))
	}
	beat := result.Beats[0]
	return beat, commit.Revision, n.awaitExplanation(ctx, began, beat.Code, commit)
}

// Beats renews many leases of one namespace.
func (n *Node) Beats(ctx context.Context, ns string, beats registry.Beats) ([]registry.BeatResult, uint64, error) {
	var began, due time.Time
	waited := groupcommit.Background(ctx)
	if waited != nil {
		if wait := n.backgroundWait(beats.Len(), beats.At, true); wait > 0 {
			began = time.Now()
			due = began.Add(wait)
		}
	}

	results, commit, err := n.collector.BeatsBy(n.ctx, ns, beats, due)
	if !due.IsZero() {
		*waited = timeWaited(began, due.Sub(began), commit)
	}
	return results, commit.Revision, toAPIError(err)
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

// BeatLater is Beat for callers with many beats at a time: it does not block, and w gets
// the result. Only the rare cases take a goroutine: an epoch that this replica does not
// know, and a refusal that it has not applied yet.
func (n *Node) BeatLater(ns, id string, epoch, seq uint64, w api.BeatWaiter, token uint64) {
	began := time.Now()
	if n.holdsEpoch(ns, id, epoch) {
		later, due := &laterBeat{node: n, to: w, began: began}, time.Time{}
		if background, ok := w.(api.BackgroundWaiter); ok {
			later.observer, _ = background.BeatWaiter.(waitObserver)
			later.wait = n.backgroundWait(1, func(int) (uint64, uint64) { return epoch, seq }, later.observer != nil)
		}
		if later.wait > 0 {
			due = began.Add(later.wait)
		}
		n.collector.BeatLater(epoch, seq, due, later, token)
		return
	}
	if !n.workers.Go(func() {
		cmd := &registry.RenewNamed{NS: ns, ID: id, Epoch: epoch, Seq: seq}
		r, revision, err := n.beatNamed(n.ctx, began, cmd)
		w.BeatDone(token, r, revision, err)
	}) {
		w.BeatDone(token, registry.BeatResult{}, 0, errNodeStopped)
	}
}

// errNodeStopped answers beats that come after the node has stopped.
var errNodeStopped = fmt.Errorf("%w: this node has stopped", api.ErrNoLeader)

// laterBeat passes the collector's result on to the API.
type laterBeat struct {
	node  *Node
	to    api.BeatWaiter
	began time.Time

	wait     time.Duration // the longest time for which the beat waits on purpose
	observer waitObserver  // may be nil
}

// BeatDone is called by the collector, and does not block.
func (l *laterBeat) BeatDone(token uint64, r registry.BeatResult, at collector.Commit, err error) {
	if l.observer != nil {
		l.observer.BeatWaited(token, timeWaited(l.began, l.wait, at))
	}
	if err != nil || r.Code == core.OK || r.Code == core.Duplicate {
		l.to.BeatDone(token, r, at.Revision, toAPIError(err))
		return
	}
	n := l.node
	if !n.workers.Go(func() {
		l.to.BeatDone(token, r, at.Revision, n.awaitExplanation(n.ctx, l.began, r.Code, at))
	}) {
		l.to.BeatDone(token, registry.BeatResult{}, 0, errNodeStopped)
	}
}

// Overloaded tells whether so many renewals wait that everything else is refused. Refusing reads
// would not help renewals that wait for a frozen disk.
func (n *Node) Overloaded() bool { return !n.WaitsForDisk() && n.collector.ShedsCommands() }
