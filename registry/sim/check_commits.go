package sim

import (
	"time"

	"github.com/rollcall/rollcall/registry/expiry"
)

// slowCommit is a commit that took expiry.StallAfter or longer.
type slowCommit struct {
	ended moment
	took  time.Duration
}

// checkStall checks at every tick whether a leader is right to call its commits stalled. A
// slow commit is a stall unless a recent one took more than half as long (rule 4).
func (g *oracle) checkStall(n *node, stalled bool) {
	age := n.oldestProposalAge()
	if age < n.proposalAge && n.proposalAge >= expiry.StallAfter {
		n.slowCommits = append(n.slowCommits, slowCommit{n.moment(), n.proposalAge})
	}
	n.proposalAge = age
	if n.isRefusing() || n.isUnreachable() {
		if !stalled {
			g.w.fail("rule 4: %s counts time while it refuses renewals or cannot receive them", n.name)
		}
		return
	}
	if !stalled && age < expiry.StallAfter {
		return
	}
	earliest, latest := expiry.StallAfter, expiry.StallAfter // the age at which a stall begins
	for _, c := range n.slowCommits {
		limit, since := min(2*c.took, 10*time.Second), g.w.now-c.ended.at
		if since < 14*time.Second {
			earliest = max(earliest, limit)
		}
		if since-(n.mostUncounted-c.ended.mostUncounted) < 31*time.Second {
			latest = max(latest, limit)
		}
	}
	switch {
	case stalled && age < earliest:
		g.w.fail("promise 4: %s stops counting time for a proposal that waits for %v, less than %v", n.name, age, earliest)
	case !stalled && age >= latest:
		g.w.fail("rule 4: %s counts time while its oldest proposal waits for %v", n.name, age)
	}
}
