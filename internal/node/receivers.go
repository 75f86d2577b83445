package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/registry"
)

// noDashboard is the value of dashboard-url that turns links off.
const noDashboard = "off"

func (n *Node) openReceivers() error {
	list, err := receivers.Parse(n.cfg.Notify)
	if err != nil {
		return fmt.Errorf("%w: notify: %w", ErrConfig, err)
	}
	n.receivers, err = receivers.NewGroup(receivers.Config{
		Node: receiverNode{n}, Dashboard: n.dashboard(), Transport: n.cfg.notifyTransport, Failing: &n.failing, Logger: n.log.With("part", "notify"),
	}, list, n.cfg.Registry)
	return err
}

// SetReceivers replaces the receivers of a running node, and reads their files again.
func (n *Node) SetReceivers(specs []receivers.Spec) error {
	list, err := receivers.Parse(specs)
	if err == nil {
		n.reloadedNotify.Store(&specs)
		n.receivers.Replace(list)
	}
	return err
}

// dashboard returns where the links in messages lead.
func (n *Node) dashboard() notify.Dashboard {
	if n.cfg.DashboardURL != "" {
		d, _ := notify.ParseDashboard(n.cfg.DashboardURL) // empty for noDashboard
		return d
	}
	scheme, bound := "http://", n.listener.Addr().String()
	if n.cfg.Security.ServesTLS() {
		scheme = "https://"
	}
	host, _ := advertisedHost(n.cfg.Advertise, bound) // openGossip has reported an error
	return notify.DashboardOf(scheme + withPort(host, bound))
}

func checkNotify(setting string, specs []receivers.Spec) error {
	if _, err := receivers.Parse(specs); err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	return nil
}

func checkDashboardURL(setting, text string) error {
	if _, err := notify.ParseDashboard(text); err != nil && text != "" && text != noDashboard {
		return fmt.Errorf("%s: %w, or %s", setting, err, noDashboard)
	}
	return nil
}

// receiverNode is a node as its receivers see it.
type receiverNode struct{ *Node }

func (r receiverNode) Stored() *ledger.Snapshot { return r.incidents.Stored() }

func (r receiverNode) Leading() (uint64, time.Time) { return r.serving.Load(), r.evaluator.CurrentAt() }

func (r receiverNode) Commit(ctx context.Context, c registry.Command) (registry.Result, error) {
	return r.commit(ctx, c)
}

func (r receiverNode) Standing() receivers.Standing {
	status := r.raftStatus.Load()
	if status == nil || !status.founded {
		return receivers.Standing{}
	}
	s := receivers.Standing{Rules: r.store.Rules(), Voter: status.voter, HasLeader: status.leader != "", First: true}
	if s.HasLeader {
		return s
	}
	processes := r.gossip.Processes()
	for _, id := range slices.Sorted(slices.Values(status.voters)) {
		switch {
		case id == r.serverID:
		case !slices.ContainsFunc(processes, func(m gossip.Member) bool { return m.Live() && serverOf(&m) == id }):
			s.Unreached = append(s.Unreached, nodeOf(id))
		case id < r.serverID:
			s.First = false
		}
	}
	return s
}
