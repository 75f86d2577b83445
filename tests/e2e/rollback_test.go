//go:build e2e

package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRollbackUnderAHold upgrades all nodes from the last release under clients, rolls them all
// back, upgrades them again and raises the rules level.
func TestRollbackUnderAHold(t *testing.T) {
	u := newUpgrade(t, "ROLLCALL_HOLD_RULES=true")
	c := u.c
	replaceAll := func(binary string) {
		for _, p := range c {
			u.replace(p, binary)
		}
	}

	leader := c.leader(t)
	first := c.others(leader)[0]
	u.replace(first, rollcall)
	u.checkRaiseBesideOldNodes(first)

	replaceAll(rollcall)
	u.checkHold()
	u.probe(leader, "new nodes under a hold")

	replaceAll(u.old.binary)
	c.versions(t, u.old.version, c...)
	u.probe(leader, "rolled back")

	replaceAll(rollcall)
	c.others(c.leader(t)).must(t, "cluster", "raise-rules")
	c.awaitRules(t)
	u.check()
	u.checkLateRollback(first)
}

// checkRaiseBesideOldNodes wants raise-rules refused if the old nodes lack the latest level.
// Otherwise the command has nothing to do, and succeeds.
func (u *upgrade) checkRaiseBesideOldNodes(upgraded *process) {
	u.t.Helper()
	if !u.raisesRules() {
		cluster{upgraded}.must(u.t, "cluster", "raise-rules")
		return
	}

	said, code := cluster{upgraded}.command("cluster", "raise-rules")
	if code == 0 || !strings.Contains(said, "older or unknown version") {
		u.t.Errorf("raise-rules beside old nodes: got the exit code %d and %q, want a refusal", code, said)
	}
}

// checkHold wants the new nodes at the level of the last release. The status must show the hold
// only if it keeps the level from rising.
func (u *upgrade) checkHold() {
	u.t.Helper()
	throughout(u.t, 12*time.Second, "the level stays", func() bool { // a leader checks it every 10 s
		return !slices.ContainsFunc(u.c, func(p *process) bool { return p.view().RulesLevel != u.oldRules })
	})

	said := u.c.must(u.t, "cluster", "status")
	hold := fmt.Sprintf("held at %d instead of %d by --hold-rules on n1, n2, n3", u.oldRules, latestRules)
	if got, want := strings.Contains(said, hold), u.raisesRules(); got != want {
		u.t.Errorf("cluster status shows the hold: got %t, want %t:\n%s", got, want, said)
	}
}
