package doctor

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/cli/cluster"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// adviseRecovery names the running nodes that have the cluster's data.
func (e *examination) adviseRecovery(c *wire.Cluster) string {
	var holders []string
	for i := range c.Nodes {
		n := &c.Nodes[i]
		own := e.nodes[n.ID]
		isMember := own != nil && own.cluster != nil && own.cluster.ClusterID == c.ClusterID
		if !n.LostVoterData && (isMember || isVoter(n) && e.isRunning(n)) {
			holders = append(holders, render.Printable(n.ID))
		}
	}
	const condition, help = "only if their disks are lost permanently: ", "rollcall cluster recover --help"
	switch len(holders) {
	case 0:
		return condition + help
	case 1:
		return condition + "recover " + holders[0] + ", which has the data, so keep its data directory; see " + help
	}
	return condition + "recover the node with the newest log among " + strings.Join(holders, ", ") + "; see " + help
}

// putCauseFirst moves the findings about a lost majority to the front. If voters have lost
// their data, it drops the findings that follow from that, whose advice would mislead.
func (e *examination) putCauseFirst(findings []finding) []finding {
	failure := func(check string) int {
		return slices.IndexFunc(findings, func(f finding) bool { return f.Check == check && f.Verdict == verdictFail })
	}
	if !e.lacksLeader() || failure("quorum") < 0 {
		return findings
	}
	lostData := failure("votes") >= 0
	var causes, rest []finding
	for _, f := range findings {
		switch {
		case f.Check == "quorum", f.Check == "votes":
			causes = append(causes, f)
		case lostData && (f.Check == "ready" || f.Check == "staleness"):
		default:
			rest = append(rest, f)
		}
	}
	slices.Reverse(causes) // the lost data explains the lost quorum
	return append(causes, rest...)
}

// isExplainedByLostData reports whether a task fails only because a voter has lost its data.
func (e *examination) isExplainedByLostData(t wire.FailingTask) bool {
	c := e.clusterView()
	return t.Task == "pre_vote" && c != nil && slices.ContainsFunc(c.Nodes, func(n wire.Node) bool { return n.LostVoterData && n.ID == t.Subject })
}

// checkVotes explains why nodes that run have no vote.
func (e *examination) checkVotes(c *wire.Cluster) (out []finding) {
	var emptied, spares []string
	waiting, _ := advice.WaitingNodes(c)
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case n.LostVoterData:
			emptied = append(emptied, n.ID)
		case slices.Contains(waiting, n.ID): // checkJoin explains it
		case n.Role == "joining" && e.isRunning(n) && !e.nodes[n.ID].standsAside():
			spares = append(spares, n.ID)
		}
	}
	if found := "these voters have returned without their data, and cannot vote: " + strings.Join(emptied, ", "); len(emptied) > 0 && e.lacksLeader() {
		out = append(out, finding{verdictFail, "votes", found, "start them on their old data directories; " + e.adviseRecovery(c)})
	} else if len(emptied) > 0 {
		out = append(out, finding{verdictWarn, "votes", found, "wait: the leader replaces them within seconds"})
	}
	if len(spares) > 0 && !e.lacksLeader() {
		found := "spare nodes, which get a vote when a voter stops: " + strings.Join(spares, ", ")
		if len(spares) > 1 {
			found += "; if max-voters allows it, two of them become additional voters: at once if their bootstrap-expect is unset or equals the new size, otherwise after grow-after"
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
