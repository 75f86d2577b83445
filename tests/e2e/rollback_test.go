//go:build e2e

package e2e_test

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRollbackUnderAHold upgrades all nodes from the previous rules level under clients, rolls them all
// back, upgrades them again and raises the rules level.
func TestRollbackUnderAHold(t *testing.T) {
	old, was := oldBuild(t, fifthRelease)
	t.Parallel()
	c := newCluster(t, 3, 3)
	for _, p := range c {
		p.binary, p.env = old, []string{"ROLLCALL_HOLD_RULES=true"}
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	u := newUpgrade(t, c)
	replaceAll := func(binary string) {
		for _, p := range c {
			u.replace(p, binary)
		}
	}

	leader := c.leader(t)
	first := c.others(leader)[0]
	u.replace(first, rollcall)
	if said, code := outputOf(cluster{first}.clientCommand("cluster", "raise-rules")); code == 0 || !strings.Contains(said, "older or unknown version") {
		t.Errorf("raise-rules beside old nodes: exit code %d: %s", code, said)
	}
	replaceAll(rollcall)
	throughout(t, 12*time.Second, "the level stays", func() bool { // a leader checks it every 10 s
		return !slices.ContainsFunc(c, func(p *process) bool { return p.view().RulesLevel != latestRules-1 })
	})
	if said := c.must(t, "cluster", "status"); !strings.Contains(said, "held at 5 instead of 6 by --hold-rules on n1, n2, n3") {
		t.Errorf("cluster status does not show the hold:\n%s", said)
	}
	u.probe(leader, "new nodes under a hold")

	replaceAll(old)
	c.versions(t, was, c...)
	u.probe(leader, "rolled back")

	replaceAll(rollcall)
	c.others(c.leader(t)).must(t, "cluster", "raise-rules")
	c.awaitRules(t)
	u.check()
	u.refuse(first, old)
}
