package rest

import (
	"context"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// A bound token cannot change whether the cluster's own incidents are reported. Its silences spare them, and it
// cannot end a silence that covers them. So the name n3 can have two silences: the operators' for the node, and a
// team's for its machine.

// replacedBy returns the stored silence that differs from a new one in its mark, if the caller may end it.
func (s *Incidents) replacedBy(ctx context.Context, r *exchange.Request, silence wire.Silence) ([]wire.Silence, error) {
	silence.SparesCluster = !silence.SparesCluster
	if !s.Incidents.Stored().HasSilence(silence) {
		return nil, nil
	}
	return s.endable(ctx, r, []wire.Silence{silence})
}

// endable returns the silences of a list that the caller may end.
func (s *Incidents) endable(ctx context.Context, r *exchange.Request, list []wire.Silence) (allowed []wire.Silence, _ error) {
	for _, silence := range list {
		offLimits, err := s.isOffLimits(ctx, r, silence)
		if err != nil {
			return nil, err
		}
		if !offLimits {
			allowed = append(allowed, silence)
		}
	}
	return allowed, nil
}

// isOffLimits reports whether the caller is bound, and a silence covers one of the cluster's present nodes or receivers.
func (s *Incidents) isOffLimits(ctx context.Context, r *exchange.Request, silence wire.Silence) (bool, error) {
	if r.Caller.OwnsCluster() || !incident.ReachesCluster(silence) {
		return false, nil
	}
	if s.Incidents.Stored().IsClusterSubject(silence.Name) {
		return true, nil
	}

	cluster, err := s.Node.Cluster(ctx)
	if err != nil {
		return false, fmt.Errorf("list the nodes: %w", err)
	}
	return slices.ContainsFunc(cluster.Nodes, func(n wire.Node) bool { return n.ID == silence.Name }), nil
}
