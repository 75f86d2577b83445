//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

// shrink needs five voters without a spare. It waits ten minutes, unless the nodes have a shorter dead-node-after.
var shrink = fault{"shrink", "two of five voters vanish until they lose their votes; the next fault hits the changes", 0, shrinkCluster}

// shrinkLimit is how long the first of two absent voters may keep its vote.
const shrinkLimit = 11 * time.Minute

// shrinkCluster returns when a node has seen the first demotion.
func shrinkCluster(ctx context.Context, in *injection) string {
	order := in.random.Perm(len(in.hosts))
	absent := []*lab.Host{in.hosts[order[0]], in.hosts[order[1]]}
	rest := without(in.hosts, absent...)

	how := []string{"kill", "stop", "cut off", "deafen"}[in.random.IntN(4)]
	switch how {
	case "kill":
		in.stop((*lab.Host).Kill, absent...)
	case "stop":
		in.stop(in.terminate, absent...)
	default: // the two keep running, reach each other, and believe in five voters
		for _, h := range absent {
			for _, other := range rest {
				in.add(h.DropFrom(other.Addr))
				if how == "cut off" {
					in.add(h.DropTo(other.Addr))
				}
			}
		}
	}

	what := fmt.Sprintf("%s %s, %s", how, absent[0].Name, absent[1].Name)
	if !backoff.Poll(ctx, pollEvery, shrinkLimit, func() bool { return in.countVoters(ctx, rest[0]) < 5 }) {
		in.caller.ledger.addUnlessStopped(ctx, stuck, "%s: they still vote after %v", what, shrinkLimit)
	}

	in.afterwards = append(in.afterwards, func() error {
		if !backoff.Poll(ctx, pollEvery, 2*recoverLimit, func() bool { return in.countVoters(ctx, rest[0]) == 5 && in.findLeader(ctx) != nil }) {
			return fmt.Errorf("%s and %s have not regained their votes", absent[0].Name, absent[1].Name)
		}
		return nil
	})
	return what
}

// countVoters returns how many voters a node lists, or more than a cluster has if the node does not respond.
func (s *cluster) countVoters(ctx context.Context, h *lab.Host) int {
	var view wire.Cluster
	if s.caller.getJSON(ctx, "http://"+httpAddr(h), wire.PathCluster, time.Second, &view) != nil {
		return len(s.hosts) + 1
	}

	voters := slices.DeleteFunc(view.Nodes, func(n wire.Node) bool {
		return n.Role != membership.RoleLeader && n.Role != membership.RoleVoter
	})
	return len(voters)
}

// shrinksWithEachFault returns the scenarios in which a fault follows the first demotion.
func shrinksWithEachFault() (list []scenario) {
	for _, f := range faults {
		list = append(list, scenario{shrink, f})
	}
	return list
}
