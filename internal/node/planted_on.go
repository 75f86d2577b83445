//go:build planted

package node

import (
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

// faults are planted bugs. Each breaks one guarantee on purpose, so that tests can show
// that the checker of histories notices. Only tests set them.
type faults struct {
	StaleReads      bool // a linearizable read sees whatever this replica has applied
	EarlyBeats      bool // a renewal is acknowledged before it is committed
	DeposedBeats    bool // a node without a leader acknowledges renewals by itself
	RepeatsCommands bool // a command whose answer was lost is sent once more
	EarlyMail       bool // an ack of messages is acknowledged before it is committed

	registry registry.Faults // those of the state machine
}

// plantedBeat answers a renewal wrongly if a fault says so; else it returns false.
func (n *Node) plantedBeat(ns, id string, epoch, seq uint64) (result registry.BeatResult, revision uint64, wrong bool) {
	f := &n.opts.faults
	lost := f.DeposedBeats && !n.store.IsLeader() && n.uplink.Link() == nil
	if !f.EarlyBeats && !lost || !n.holdsEpoch(ns, id, epoch) {
		return result, 0, false
	}
	n.store.View(func(r *registry.Replica, _ time.Duration) {
		l, ok := r.Lease(ns, id)
		wrong = ok && seq > l.Seq
		result = registry.BeatResult{TTL: l.TTL, RemainingMS: l.TTL}
		revision = r.Revision()
	})
	if wrong && f.EarlyBeats {
		n.workers.Go(func() { _, _, _ = n.collector.Beat(n.ctx, epoch, seq) })
	}
	return result, revision, wrong
}

// plantedAck answers an ack wrongly if a fault says so; else it returns false.
func (n *Node) plantedAck(cmd registry.Command) (result registry.Result, wrong bool) {
	ack, ok := cmd.(*registry.Ack)
	if !ok || !n.opts.faults.EarlyMail {
		return result, false
	}
	n.store.View(func(r *registry.Replica, _ time.Duration) {
		waiting := r.Mailbox(ack.NS, ack.ID, 0).Pending
		done := min(waiting, len(ack.Messages))
		result = registry.Result{Revision: r.Revision(), Mail: &registry.MailResult{Acked: done, Pending: waiting - done}}
	})
	return result, n.workers.Go(func() { _, _, _ = n.collector.Propose(n.ctx, cmd) })
}

// lostError returns the value for forward.UplinkConfig.LostError.
func (f *faults) lostError() func(error) error {
	if f.RepeatsCommands {
		return func(error) error { return collector.ErrNotSent }
	}
	return nil
}

func (f *faults) readsStale() bool { return f.StaleReads }
