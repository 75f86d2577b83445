//go:build e2e

package e2e_test

import (
	"fmt"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestJobsOfRulesLevel4KeepTheirRunsAndDeadlines(t *testing.T) {
	old, _ := oldBuild(t, fourthRelease)
	t.Parallel()
	c := newCluster(t, 1, 1)
	c[0].binary = old
	c[0].start()
	c.awaitReady(t, 30*time.Second)
	eventually(t, 30*time.Second, "the old node takes schedules", func() bool {
		_, code := outputOf(c.clientCommand("ping", "healthy", "--schedule", "@monthly", "--tz", "UTC", "--service", "db", "--tag", "a"))
		return code == 0
	})
	c.must(t, "ping", "failed", "--ttl", "30d", "--grace", "1h", "--service", "web", "--exit", "3")
	c.must(t, "ping", "running", "--max-duration", "20d", "--start")
	c.must(t, "ping", "plain", "--ttl", "8d")
	c.must(t, "ping", "soon", "--ttl", "15s", "--grace", "5s")
	c.must(t, "expect", "job", "declared", "--ttl", "9d")
	if said := c.must(t, "ping", "once", "--schedule", "@monthly", "--tz", "UTC", "--once", "--retry-failed", "--heartbeat", "--", "echo", "ran"); !strings.Contains(said, "ran") {
		t.Errorf("the new flags keep a command from running with an old node: %q", said)
	}
	read := func(id string) (j wire.Job, l wire.Lease) {
		get(c[0].endpoint(), wire.PathJobs+"/"+id, &j)
		get(c[0].endpoint(), wire.PathLeases+"/"+id, &l)
		j.Tags, j.SucceededAt = nil, 0 // new fields
		return j, wire.Lease{Epoch: l.Epoch, Seq: l.Seq, TTLMS: l.TTLMS, Service: l.Service, Tags: l.Tags}
	}
	eventually(t, 30*time.Second, "the declaration is stored", func() bool {
		first, _ := read("declared")
		pass(t.Context(), 100*time.Millisecond)
		second, _ := read("declared")
		return first.DueAt == second.DueAt
	})
	before := map[string][2]any{}
	for _, id := range []string{"healthy", "failed", "running", "plain", "declared", "once"} {
		j, l := read(id)
		before[id] = [2]any{j, l}
	}

	c[0].kill()
	c[0].binary = rollcall
	c[0].start()
	c.awaitReady(t, 30*time.Second)
	eventually(t, 2*time.Minute, "a stored deadline passes", func() bool { j, _ := read("soon"); return j.State == wire.JobLate })
	for id, want := range before {
		if j, l := read(id); j.ID != id || !reflect.DeepEqual([2]any{j, l}, want) {
			t.Errorf("%s: %+v %+v, was %+v", id, j, l, want)
		}
	}
}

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
	start := func(id string) (kill func()) {
		cmd := g.command(fmt.Sprintf("exec rollcall ping %s --schedule @daily --tz UTC --heartbeat -- sleep 600", id))
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		eventually(t, 30*time.Second, id+" runs", func() bool { return state(id) == wire.JobRunning })
		return func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); _ = cmd.Wait() }
	}
	defer start("alive")()
	start("killed")()
	g.awaitAlert("killed started at .* has sent no heartbeat")
	if got := state("alive"); got != wire.JobRunning {
		t.Errorf("the run that lives is %s", got)
	}
}
