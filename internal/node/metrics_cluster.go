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
			s.HealthyVoters, s.VoterHealth = n.voterHealth(status.voters)
			// A new leader has not heard from its followers yet.
			s.KnowsHealth = s.HealthyVoters == s.Voters || time.Since(*n.metrics.servingSince.Load()) > healthyStaleness
		}
	}
	return s
}

// voterHealth returns how many voters are healthy and which, as the serving leader sees them.
// If two incarnations of a node vote, its name is healthy only if both are.
func (n *Node) voterHealth(voters []string) (healthy int, byName map[string]bool) {
	members := n.gossip.Members()
	byName = make(map[string]bool, len(voters))
	for _, id := range voters {
		left := slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Status == gossip.StatusLeft && serverOf(&m) == id })
		ok := id == n.serverID || !left && n.serverStaleness(id) <= healthyStaleness.Milliseconds()
		if ok {
			healthy++
		}
		other, seen := byName[nodeOf(id)]
		byName[nodeOf(id)] = ok && (other || !seen)
	}
	return healthy, byName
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
