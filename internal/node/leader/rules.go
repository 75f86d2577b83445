package leader

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// rulesWarnEvery is how often a leader logs that the rules level cannot rise.
const rulesWarnEvery = 10 * time.Minute

// allowedRules returns the highest rules level that every server in Raft's configuration
// supports, and the nodes that keep it below core.LatestRules.
func (l *Loop) allowedRules() (level uint32, blockers wire.RulesBlocked) {
	current := l.cfg.Store.Rules()
	if current >= core.LatestRules {
		return current, blockers
	}
	servers, err := l.cfg.Store.Servers()
	if err != nil || len(servers) == 0 {
		return current, blockers
	}
	level = core.LatestRules
	founded := l.cfg.IsFounded()
	for _, s := range servers {
		switch known, said := l.cfg.Peers.KnownRules(s.ID); {
		case s.ID == l.cfg.ServerID:
		case said && known < core.LatestRules:
			level = min(level, known)
			blockers.Outdated = append(blockers.Outdated, peer.NodeOf(s.ID))
		case !said && founded:
			// It may run any version. A cluster that has never served has no data yet that
			// an old version could not read.
			level = min(level, current)
			blockers.Unreachable = append(blockers.Unreachable, peer.NodeOf(s.ID))
		}
	}
	slices.Sort(blockers.Outdated)
	slices.Sort(blockers.Unreachable)
	return level, blockers
}

// nextRules returns the command that raises the cluster's rules level as far as all servers
// and their holds allow, or nil if the cluster has that level already. Neither keeps it below
// MinRules, where no node of this version would serve.
func (l *Loop) nextRules() *registry.SetRules {
	level, _ := l.allowedRules() // first: one hello tells both the level and the hold
	if l.HeldRules() != nil {
		return l.riseTo(l.cfg.MinRules)
	}
	return l.riseTo(max(level, l.cfg.MinRules))
}

// logRise tells the operator of an upgrade that cannot be rolled back from here on.
func (l *Loop) logRise(rise *registry.SetRules) {
	switch {
	case l.HeldRules() != nil:
		l.cfg.Logger.Warn("raising the rules level despite --hold-rules, because this version serves no clients below it",
			"from", l.cfg.Store.Rules(), "level", rise.Level)
	case l.cfg.IsFounded():
		l.cfg.Logger.Info("raising the rules level: versions that do not know it will refuse the data",
			"from", l.cfg.Store.Rules(), "level", rise.Level)
	}
}

func (l *Loop) riseTo(level uint32) *registry.SetRules {
	if l.cfg.Store.Rules() >= level {
		return nil
	}
	return &registry.SetRules{Level: level, FirstRevision: registry.FirstRevision(time.Now().UnixMilli())}
}

// BlockedRules returns why the rules level cannot rise, or nil if nothing blocks it. It also
// returns nil on a follower, because only the leader connects to every server.
func (l *Loop) BlockedRules() *wire.RulesBlocked {
	_, b := l.allowedRules()
	if l.cfg.Terms.Serving() == 0 || len(b.Outdated)+len(b.Unreachable) == 0 {
		return nil
	}
	b.LatestLevel = core.LatestRules
	return &b
}

func (l *Loop) warnOfBlockedRules(lead *tenure) {
	if time.Since(lead.rulesWarned) < rulesWarnEvery {
		return
	}
	b := l.BlockedRules()
	if b == nil {
		return
	}
	lead.rulesWarned = time.Now()
	l.cfg.Logger.Warn("the rules level cannot rise, so newer features are off: start these nodes with this version, or remove them with rollcall cluster remove",
		"rules_level", l.cfg.Store.Rules(), "latest_level", b.LatestLevel, "outdated", b.Outdated, "unreachable", b.Unreachable)
}
