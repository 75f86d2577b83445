//go:build e2e

package e2e_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// TestKillWithAQuickRestartIsReportedAndAHandoverIsNot runs its holders against a follower, so the leader learns of
// their refusals only from the log.
func TestKillWithAQuickRestartIsReportedAndAHandoverIsNot(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.awaitRules(t)
	follower := c.others(c.leader(t))[:1]

	// A stall or an election rightly keeps the cluster quiet, so a busy machine may need another round.
	for round := range 5 {
		killed := fmt.Sprint("killed-", round)
		follower.replaceHolder(t, fmt.Sprint("stays-", round), nil, nil)
		follower.replaceHolder(t, fmt.Sprint("stops-", round), nil, func(old *exec.Cmd) { _ = old.Process.Signal(syscall.SIGTERM) })
		follower.replaceHolder(t, killed, killGroup, nil)

		reported := false
		for _, f := range follower.awaitFailures(killed, 2*wire.DefaultTTL) {
			isKill := strings.HasPrefix(f.ID, "killed-") && strings.Contains(f.Text, "was killed, and has restarted")
			if !isKill || f.Count != 1 {
				t.Fatalf("got the failure %+v, want only one kill of %s", f, killed)
			}
			reported = true
		}
		if reported {
			return
		}
	}
	t.Fatal("got no failure, want a kill")
}

// replaceHolder starts a holder of an id, and then its successor. before and after get the first holder just before
// and after the takeover. Either may be nil.
func (c cluster) replaceHolder(t *testing.T, id string, before, after func(*exec.Cmd)) {
	t.Helper()
	old := c.startHolder(t, id)
	eventually(t, time.Minute, id+" sends a heartbeat", func() bool { return c.leaseOf(id).Seq > 0 })

	if before != nil {
		before(old)
	}
	c.startHolder(t, id)
	if after != nil {
		after(old)
	}
}

// startHolder starts rollcall run, and waits for its grant.
func (c cluster) startHolder(t *testing.T, id string) *exec.Cmd {
	t.Helper()
	before := c.leaseOf(id).Epoch
	cmd := c.clientCommand("run", "--id", id, "--", "sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { killGroup(cmd) })

	eventually(t, time.Minute, id+" registers", func() bool { return c.leaseOf(id).Epoch > before })
	return cmd
}

func killGroup(cmd *exec.Cmd) {
	if cmd.ProcessState == nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	}
}

func (c cluster) leaseOf(id string) (lease wire.Lease) {
	get(c[0].endpoint(), wire.PathLeases+"/"+id, &lease)
	return lease
}

// awaitFailures returns the failures of all incidents once an id has one, or else after a timeout.
func (c cluster) awaitFailures(id string, timeout time.Duration) (failures []wire.Failure) {
	isWanted := func(f wire.Failure) bool { return f.ID == id }
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		var page struct{ Incidents []wire.Incident }
		get(c[0].endpoint(), wire.PathIncidents+"?state=all", &page)

		failures = nil
		for _, in := range page.Incidents {
			failures = append(failures, in.Failures...)
		}
		if slices.ContainsFunc(failures, isWanted) {
			break
		}
	}
	return failures
}
