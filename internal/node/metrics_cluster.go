package node

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/telemetry"
)

// healthyStaleness is how old the replica of a healthy voter may be. It covers a voter that is
// silent as well as one that responds but cannot keep up.
const healthyStaleness = 3 * time.Second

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
		if n.serving.Load() != 0 && leader == n.serverID {
			s.HealthyVoters = n.countHealthy(status.voters)
			// A new leader has not heard from its followers yet.
			s.KnowsHealth = s.HealthyVoters == s.Voters || time.Since(*n.metrics.servingSince.Load()) > healthyStaleness
		}
	}
	return s
}

// countHealthy returns how many voters are healthy, as the serving leader sees them.
func (n *Node) countHealthy(voters []string) (healthy int) {
	members := n.gossip.Members()
	for _, id := range voters {
		left := slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Status == gossip.StatusLeft && serverOf(&m) == id })
		if id == n.serverID || !left && n.serverStaleness(id) <= healthyStaleness.Milliseconds() {
			healthy++
		}
	}
	return healthy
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

func serverOf(m *gossip.Member) string { return m.Node + "/" + m.Incarnation }
