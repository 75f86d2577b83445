package doctor

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/cluster"
)

const adviceRecover = "only if their disks are lost for ever: rollcall cluster recover --help"

// checkVotes explains why nodes that run have no vote.
func (e *examination) checkVotes(c *wire.Cluster) (out []finding) {
	var emptied, spares []string
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case n.LostVoterData:
			emptied = append(emptied, n.ID)
		case n.Role == "joining" && e.isRunning(n):
			spares = append(spares, n.ID)
		}
	}
	if found := "these voters have returned without their data, and cannot vote: " + strings.Join(emptied, ", "); len(emptied) > 0 && e.lacksLeader() {
		out = append(out, finding{verdictFail, "votes", found, "start them on their old data directories; " + adviceRecover})
	} else if len(emptied) > 0 {
		out = append(out, finding{verdictWarn, "votes", found, "wait: the leader replaces them within seconds"})
	}
	if len(spares) > 0 && !e.lacksLeader() {
		found := "waiting for the vote of a voter that stops: " + strings.Join(spares, ", ")
		if len(spares) > 1 {
			found += "; two of them get new votes if max-voters allows it, after grow-after unless their bootstrap-expect is unset or the new size"
		}
		out = append(out, finding{verdictOK, "votes", found, ""})
	}
	return out
}

// checkRulesHold reminds the operator of an upgrade that is not complete.
func checkRulesHold(c *wire.Cluster) []finding {
	if c.RulesHeld == nil {
		return nil
	}
	problem, advice := cluster.ExplainHeldRules(c)
	return []finding{{verdictWarn, "rules", problem, advice}}
}
