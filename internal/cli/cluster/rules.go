package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/registry/core"
)

func newRaiseRulesCmd() *cobra.Command {
	var c command.Remote
	return c.BindOperation(&cobra.Command{Use: "raise-rules", Short: "Complete an upgrade under --hold-rules; no rollback is possible afterwards"},
		func(cmd *cobra.Command, r *command.Client, _ []string) error {
			raised, body, err := command.RequestJSON[wire.RulesRaised](cmd.Context(), r, command.Request{Method: "POST", Path: wire.PathRaiseRules})
			if err != nil {
				return err
			}
			return c.Printf(cmd.OutOrStdout(), body, "The rules level is %d.\n", raised.RulesLevel)
		})
}

// ExplainHeldRules returns who holds the rules level, and how to raise it. c.RulesHeld must be set.
func ExplainHeldRules(c *wire.Cluster) (problem, advice string) {
	problem = fmt.Sprintf("the rules level is held at %d instead of %d by --hold-rules on %s, so a rollback is possible and newer features are off",
		c.RulesLevel, c.RulesHeld.LatestLevel, strings.Join(c.RulesHeld.By, ", "))
	if c.RulesLevel < core.MinServingRules {
		return problem, fmt.Sprintf("this version serves no clients below level %d, so before you upgrade to it: rollcall cluster raise-rules", core.MinServingRules)
	}
	return problem, "when all nodes are upgraded and you will not roll back: rollcall cluster raise-rules"
}

// AdviseUpgrade says how to complete the upgrade of a cluster whose nodes run different versions.
func AdviseUpgrade(c *wire.Cluster) string {
	leaderKnows := c.RulesLevel
	switch {
	case c.RulesHeld != nil:
		leaderKnows = c.RulesHeld.LatestLevel
	case c.RulesBlocked != nil:
		leaderKnows = c.RulesBlocked.LatestLevel
	}

	switch {
	case leaderKnows < core.MinServingRules:
		return "the old version is too old for a rolling upgrade: stop all nodes, then start them with the new version"
	case c.RulesLevel < core.MinServingRules:
		return "run rollcall cluster raise-rules, then finish the upgrade, one node at a time"
	}
	return "finish the upgrade, one node at a time"
}

// ExplainBlockedRules returns why the rules level cannot rise, and what to do about it.
// c.RulesBlocked must be set.
func ExplainBlockedRules(c *wire.Cluster) (problem, advice string) {
	b := c.RulesBlocked
	var causes []string
	for _, id := range b.Outdated {
		causes = append(causes, id+" has an older version")
	}
	for _, id := range b.Unreachable {
		causes = append(causes, id+" is unreachable and its version unknown")
	}
	problem = fmt.Sprintf("the rules level is %d instead of %d, so newer features are off: %s", c.RulesLevel, b.LatestLevel, strings.Join(causes, "; "))
	subject, argument := "each of them", "NODE"
	if nodes := slices.Concat(b.Outdated, b.Unreachable); len(nodes) == 1 {
		subject, argument = nodes[0], nodes[0]
	}
	return problem, fmt.Sprintf("start %s with the leader's version, or if it will not come back: rollcall cluster remove %s", subject, argument)
}
