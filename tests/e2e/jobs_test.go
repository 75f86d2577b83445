//go:build e2e

package e2e_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestStuckRunIsReportedAlthoughLaterRunsSucceed(t *testing.T) {
	t.Parallel()
	g := newCronGuide(t)
	const line = "rollcall ping stuck --schedule @yearly --tz UTC --max-duration 12s -- "
	state := func() string {
		var j wire.Job
		get(g.nodes[0].endpoint(), wire.PathJobs+"/stuck", &j)
		return j.State
	}
	succeed := func() {
		if out, err := g.command(line + "true").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}

	cmd := g.command("exec " + line + "sleep 600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); _ = cmd.Wait() }()
	eventually(t, time.Minute, "the run starts", func() bool { return state() != "" })

	eventually(t, 2*time.Minute, "the job stays hung after a success", func() bool { succeed(); return state() == wire.JobHung })
	g.awaitAlert("stuck started at .* has not finished")
}

func TestKilledRunIsReportedAndALiveOneIsNot(t *testing.T) {
	t.Parallel()
	g := newCronGuide(t)
	state := func(id string) string {
		var j wire.Job
		get(g.nodes[0].endpoint(), wire.PathJobs+"/"+id, &j)
		return j.State
	}
	start := func(id, flag string) (kill func()) {
		cmd := g.command(fmt.Sprintf("exec rollcall ping %s --schedule @daily --tz UTC %s -- sleep 600", id, flag))
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		eventually(t, 30*time.Second, id+" runs", func() bool { return state(id) == wire.JobRunning })
		return func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); _ = cmd.Wait() }
	}
	defer start("alive", "--heartbeat")()
	start("killed", "--heartbeat")()
	start("blocker", "--once")()
	g.awaitAlert("killed started at .* has sent no heartbeat")
	g.awaitAlert("blocker has a silent run.* --once is blocked")
	if got := state("alive"); got != wire.JobRunning {
		t.Errorf("the run that lives is %s", got)
	}
}
