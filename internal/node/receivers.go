package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

func (n *Node) openReceivers() error {
	list, err := receivers.Parse(n.cfg.Notify)
	if err != nil {
		return fmt.Errorf("%w: notify: %w", config.ErrInvalid, err)
	}
	n.receivers, err = receivers.NewGroup(receivers.Config{
		Node: receiverNode{n}, Dashboard: n.cfg.Dashboard(n.HTTPAddr()), Transport: n.opts.notifyTransport, Failing: &n.failing, Logger: n.log.With("part", "notify"),
	}, list, n.cfg.Registry)
	return err
}

// SetReceivers replaces the receivers of a running node, and reads their files again.
func (n *Node) SetReceivers(specs []receivers.Spec) error {
	list, err := receivers.Parse(specs)
	if err == nil {
		n.reloadedNotify.Store(&specs)
		n.receivers.Replace(list)
		for _, warning := range receivers.Warnings(specs) {
			n.log.With("part", "notify").Warn(warning)
		}
	}
	return err
}

// receiverNode is a node as its receivers see it.
type receiverNode struct{ *Node }

func (r receiverNode) Stored() *ledger.Snapshot { return r.incidents.Stored() }

func (r receiverNode) Leading() (uint64, time.Time) {
	return r.terms.Serving(), r.evaluator.CurrentAt()
}

func (r receiverNode) AwaitLeading(ctx context.Context) { r.terms.AwaitServing(ctx) }

func (r receiverNode) Commit(ctx context.Context, c registry.Command) (registry.Result, error) {
	return r.commit(ctx, c)
}

func (r receiverNode) Standing() receivers.Standing {
	status := r.raftStatus.Load()
	if status == nil || !status.founded {
		return receivers.Standing{}
	}
	s := receivers.Standing{Voter: status.voter, HasLeader: status.leader != "", First: true}
	if s.HasLeader {
		return s
	}
	processes := r.gossip.Processes()
	for _, id := range slices.Sorted(slices.Values(status.voters)) {
		switch {
		case id == r.serverID:
		case !slices.ContainsFunc(processes, func(m gossip.Member) bool { return m.Live() && serverOf(&m) == id }):
			s.Unreached = append(s.Unreached, peer.NodeOf(id))
		case id < r.serverID:
			s.First = false
		}
	}
	return s
}
