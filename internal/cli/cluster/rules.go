package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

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
	effect := "newer features are off"
	if b.QuotasPending {
		effect += " and configured quotas are not enforced"
	}
	problem = fmt.Sprintf("the rules level is %d instead of %d, so %s: %s", c.RulesLevel, b.LatestLevel, effect, strings.Join(causes, "; "))
	subject, argument := "each of them", "NODE"
	if nodes := slices.Concat(b.Outdated, b.Unreachable); len(nodes) == 1 {
		subject, argument = nodes[0], nodes[0]
	}
	return problem, fmt.Sprintf("start %s with the leader's version, or if it will not come back: rollcall cluster remove %s", subject, argument)
}
