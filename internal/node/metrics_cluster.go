package node

import (
	"maps"
	"slices"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/telemetry"
)

// clusterState returns the figures of the cluster's metrics.
func (n *Node) clusterState() telemetry.ClusterState {
	leader, _ := n.store.Leader()
	s := telemetry.ClusterState{
		Node: n.cfg.NodeID, Version: n.cfg.Version, ClusterID: n.dir.Identity().ClusterID,
		HasLeader: leader != "", CommitAge: n.metrics.progress.CommitAge(n.View), Rules: n.store.Rules(),
	}
	s.ForeignNodes = countForeign(s.ClusterID, n.gossip.Processes(), n.port.ForeignServers())
	if status := n.raftStatus.Load(); status != nil {
		s.Voters = len(status.voters)
		if n.terms.Serving() != 0 && leader == n.serverID {
			s.HealthyVoters, s.VoterHealth = n.voterHealth(status.voters)
			_, demoted := n.voterHealth(status.demoted)
			maps.Copy(s.VoterHealth, demoted) // so that no alert ends when a voter loses its vote
			// A new leader has not heard from its followers yet.
			s.KnowsHealth = s.HealthyVoters == s.Voters || n.terms.ServedFor() > healthyStaleness
		}
	}
	return s
}

// countForeign returns how many nodes of other clusters are live in gossip or among the refused servers.
func countForeign(clusterID string, processes []gossip.Member, refused []string) int {
	for _, p := range processes {
		if p.Live() && clusterID != "" && p.ClusterID != "" && p.ClusterID != clusterID {
			refused = append(refused, serverOf(&p))
		}
	}
	slices.Sort(refused)
	return len(slices.Compact(refused))
}
