package node

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// rulesWarnEvery is how often a leader logs that the rules level cannot rise.
const rulesWarnEvery = 10 * time.Minute

// allowedRules returns the highest rules level that every server in Raft's configuration
// supports, and the nodes that keep it below registry.LatestRules.
func (n *Node) allowedRules() (level uint32, blockers wire.RulesBlocked) {
	current := n.store.Rules()
	if current >= registry.LatestRules {
		return current, blockers
	}
	servers, err := n.store.Servers()
	if err != nil || len(servers) == 0 {
		return current, blockers
	}
	level = registry.LatestRules
	founded := n.isFounded()
	for _, s := range servers {
		switch known, said := n.port.KnownRules(s.ID); {
		case s.ID == n.serverID:
		case said && known < registry.LatestRules:
			level = min(level, known)
			blockers.Outdated = append(blockers.Outdated, nodeOf(s.ID))
		case !said && founded:
			// It may run any version. A cluster that has never served has no data yet that
			// an old version could not read.
			level = min(level, current)
			blockers.Unreachable = append(blockers.Unreachable, nodeOf(s.ID))
		}
	}
	slices.Sort(blockers.Outdated)
	slices.Sort(blockers.Unreachable)
	return level, blockers
}

// nextRules returns the command that raises the cluster's rules level as far as all servers
// allow, or nil if the cluster has that level already or a server holds it.
func (n *Node) nextRules() *registry.SetRules {
	level, _ := n.allowedRules() // first: one hello tells both the level and the hold
	if n.heldRules() != nil {
		return nil
	}
	return n.riseTo(level)
}

func (n *Node) riseTo(level uint32) *registry.SetRules {
	if n.store.Rules() >= level {
		return nil
	}
	return &registry.SetRules{Level: level, FirstRevision: registry.FirstRevision(time.Now().UnixMilli())}
}

// blockedRules returns why the rules level cannot rise, or nil if nothing blocks it. It also
// returns nil on a follower, because only the leader connects to every server.
func (n *Node) blockedRules() *wire.RulesBlocked {
	_, b := n.allowedRules()
	if n.serving.Load() == 0 || len(b.Outdated)+len(b.Unreachable) == 0 {
		return nil
	}
	b.LatestLevel = registry.LatestRules
	b.QuotasPending = n.nextQuotas(registry.LatestRules) != nil && n.nextQuotas(n.store.Rules()) == nil
	return &b
}

func (n *Node) warnOfBlockedRules(lead *leader) {
	if time.Since(lead.rulesWarned) < rulesWarnEvery {
		return
	}
	b := n.blockedRules()
	if b == nil {
		return
	}
	lead.rulesWarned = time.Now()
	effect := "newer features are off"
	if b.QuotasPending {
		effect += " and configured quotas are not enforced"
	}
	n.log.Warn("the rules level cannot rise, so "+effect+": start these nodes with this version, or remove them with rollcall cluster remove",
		"rules_level", n.store.Rules(), "latest_level", b.LatestLevel, "outdated", b.Outdated, "unreachable", b.Unreachable)
}
