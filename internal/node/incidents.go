package node

import (
	"context"

	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/registry"
)

func (n *Node) openIncidents() error {
	n.incidents = evaluator.NewSource(n.View, n.cfg.IncidentRetention)
	n.evaluator = evaluator.NewLeader(evaluator.Config{Source: n.incidents, Term: n.serving.Load, Commit: n.commit, Voters: n.reachedVoters, Failing: &n.failing})
	return nil
}

func (n *Node) commit(ctx context.Context, c registry.Command) (registry.Result, error) {
	return n.Do(ctx, c, func() {})
}
