package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/node/leader"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry/core"
)

// A node serves clients only from core.MinServingRules on. A leader of this version raises
// older data with its first entry, so the level stays lower only while an earlier version leads.

var errBelowMinRules = fmt.Errorf("the cluster is below rules level %d, so this node serves no clients: run rollcall cluster raise-rules",
	core.MinServingRules)

var errOldVoters = errors.New("other voters run a version that is too old for a rolling upgrade: " +
	"stop all nodes and start them with this version, or start the old version on this node again")

// hasOldVoters reports whether this node has refused a voter because of its version.
func (n *Node) hasOldVoters(s *raftStatus) bool {
	return slices.ContainsFunc(s.voters, func(voter string) bool {
		known, said := n.port.KnownRules(voter)
		return said && known < n.opts.minRules
	})
}

func (n *Node) isBelowMinRules() bool { return n.store.Rules() < n.opts.minRules }

// mayForwardTo reports whether the cluster has the rules level that this node's commands need.
// The leader's hello tells a node whose replica is still empty.
func (n *Node) mayForwardTo(leader string) bool {
	rules, _ := n.port.RulesOf(leader)
	return rules.Follows >= n.opts.minRules || !n.isBelowMinRules()
}

// blameRules names the rules level as the cause if that has kept a command from the leader.
func (n *Node) blameRules(err error) error {
	if errors.Is(err, collector.ErrNoLeader) && errors.Is(n.Status().Ready, errBelowMinRules) {
		return errBelowMinRules
	}
	return err
}

const (
	belowRulesGrace    = 3 * time.Second // a new leader's first entry may be under way
	belowRulesLogEvery = time.Minute
)

// rulesReport paces the warning that the rules level is too low. Only refreshStatus uses it.
type rulesReport struct {
	due time.Time // of the next warning; zero while there is nothing to warn of
}

// reportBelowMinRules logs the cure while only the rules level keeps this node from serving.
func (n *Node) reportBelowMinRules() {
	r, now := &n.rulesReport, time.Now()
	switch {
	case !n.isBelowMinRules() || !errors.Is(n.Status().Ready, errBelowMinRules):
		r.due = time.Time{}
	case r.due.IsZero():
		r.due = now.Add(belowRulesGrace)
	case now.After(r.due):
		n.log.Warn(errBelowMinRules.Error(), "rules_level", n.store.Rules())
		r.due = now.Add(belowRulesLogEvery)
	}
}

// raiseRules raises the rules level to the latest one despite a hold, and returns it.
func (n *Node) raiseRules(ctx context.Context) (uint32, error) {
	var (
		raised leader.RaisedRules
		err    error
	)
	id, _ := n.store.Leader()
	if link := n.uplink.Link(); link == nil {
		raised, err = n.leader.RaiseRules(ctx)
	} else if n.limitsRules(id) {
		raised.Blockers = []string{peer.NodeOf(id)} // it would take its own level for the latest
	} else {
		err = link.Ask(ctx, leader.AskRaiseRules, nil, &raised)
	}
	if len(raised.Blockers) > 0 {
		return 0, wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf("the rules level cannot rise while nodes have an older or unknown version (%s): "+
			"upgrade them, or remove them with rollcall cluster remove", strings.Join(raised.Blockers, ", ")))
	}
	return raised.Level, toAPIError(err)
}

// limitsRules reports whether a server runs an earlier version that knows no level above the cluster's.
func (n *Node) limitsRules(server string) bool {
	known, said := n.port.KnownRules(server)
	return said && known < core.LatestRules && known <= n.store.Rules()
}
