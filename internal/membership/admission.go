package membership

import (
	"fmt"
	"log/slog"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/raftstore"
)

// admitsNoVoter says whether this node is the only voter, and would bootstrap again by itself on
// an empty disk. If its cluster grew, the other voters would outlast that disk, and both clusters
// would grant the same locks.
//
// A cluster that has more voters already admits nodes under any leader: a refusal would not remove
// the risk, and would stall the replacement of a voter.
func (c *Config) admitsNoVoter(servers []raftstore.Server) bool {
	self := c.Dir.Identity().ServerID()
	return c.Expect == 1 && isVoter(servers, self) && countVoters(servers) == 1
}

// reportAdmission tells the other nodes whether this node admits voters, and logs the nodes that wait for it.
func (m *Membership) reportAdmission(processes []gossip.Member, servers []raftstore.Server) {
	refuses := m.config.admitsNoVoter(servers)
	for _, p := range processes {
		if p.Self && p.AdmitsNoVoter != refuses {
			m.config.Gossip.Update(func(l *gossip.Local) { l.AdmitsNoVoter = refuses })
		}
	}
	if !refuses {
		return
	}

	self := m.config.Dir.Identity().Node
	for _, p := range processes {
		isNew := p.Live() && !p.Self && p.ClusterID == ""
		if isNew && p.Role != roleEdge {
			m.logRarely(slog.LevelWarn, "a node waits to be admitted, "+whyNotAdmitted(self), "other", p.Node)
		}
	}
}

func whyNotAdmitted(first string) string {
	return fmt.Sprintf("because %s %s: %s", first, advice.BootstrapRisk, advice.BootstrapCure(first))
}

// waitsForAdmission returns what a new node waits for, in the form of Membership.Waits, if a sole
// voter does not admit it. Otherwise it returns "".
//
// The wait lasts while that voter restarts for its new settings. The waiting nodes see no cluster
// then, and may be enough to bootstrap a second one. It ends if the voter returns without its data.
func waitsForAdmission(seen []gossip.Member) string {
	current := currentProcesses(seen, memberNode)
	for _, p := range seen {
		first := current[p.Node]
		switch {
		case !first.AdmitsNoVoter:
		case first.Live():
			return "to be admitted, " + whyNotAdmitted(first.Node)
		default:
			return fmt.Sprintf("for %s, the only voter of cluster %s, to return; if that node is gone for good, restart this one", first.Node, first.ClusterID)
		}
	}
	return ""
}
