//go:build deploy && linux

package kubernetes_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// shift is the time in which the scheduler worked under one epoch, in Unix milliseconds.
type shift struct{ epoch, first, last int64 }

// readShifts returns the shifts in the logs of the scheduler's containers, in the order of their start.
func readShifts(logs ...string) []shift {
	byEpoch := map[int64]shift{}
	for line := range strings.Lines(strings.Join(logs, "\n")) {
		var epoch, at int64
		if _, err := fmt.Sscanf(line, "working %d %d", &epoch, &at); err != nil {
			continue // a line of rollcall
		}
		byEpoch[epoch] = shift{epoch: epoch, first: cmp.Or(byEpoch[epoch].first, at), last: at}
	}
	return slices.SortedFunc(maps.Values(byEpoch), func(a, b shift) int { return cmp.Compare(a.first, b.first) })
}

// wantHandovers checks that the work has changed hands, and that no two containers have worked at once.
func wantHandovers(t *testing.T, logs ...string) {
	t.Helper()
	shifts := readShifts(logs...)
	if len(shifts) < 2 {
		t.Fatalf("got the shifts %+v, want at least two", shifts)
	}
	for i, next := range shifts[1:] {
		pause := next.first - shifts[i].last
		if pause <= 0 {
			t.Errorf("the shift %+v began before %+v ended", next, shifts[i])
		}
		t.Logf("nobody worked for %d ms", pause)
	}
}

func TestOneSchedulerWorksThroughARollingUpdate(t *testing.T) {
	onlyInFull(t)
	apps := startApplications(t)
	working, standby := apps.awaitScheduler()
	workingLog := apps.follow(working, "scheduler")
	standbyLog := apps.follow(standby, "scheduler")

	apps.kubectl("rollout", "restart", "deployment/scheduler")
	working, standby = apps.awaitScheduler(working, standby)
	wantHandovers(t, workingLog(), standbyLog(), apps.kubectl("logs", working.name), apps.kubectl("logs", standby.name))
	apps.awaitRenewals()
	apps.wantNoIncident()
}

// TestOneSchedulerWorksWhileAMachineIsCutOff also takes a node of rollcall away, because each machine has one.
func TestOneSchedulerWorksWhileAMachineIsCutOff(t *testing.T) {
	onlyInFull(t)
	needOwnMachines(t)
	apps := startApplications(t)
	nodes := apps.nodes
	working, standby := apps.awaitScheduler()
	if working.machine == standby.machine {
		t.Fatalf("both replicas run on %s, want a machine for each", working.machine)
	}
	bystander := nodes.startListHolder(standby.machine)

	reconnect := apps.cluster.cutOff(working.machine)
	await(t, func() error {
		if log := apps.kubectl("logs", standby.name); len(readShifts(log)) == 0 {
			return fmt.Errorf("the standby does not work:\n%s", log)
		}
		return nil
	})

	// The service leads to the node on that machine until Kubernetes notices the silence.
	nodes.kubectl("wait", "node/"+working.machine, "--for", "condition=Ready=Unknown", "--timeout", timeout.String())
	reconnect()

	nodes.awaitPods(3)
	nodes.awaitVoters(3)
	if successor, _ := apps.awaitScheduler(); !successor.is(standby) || successor.restarts != 0 {
		t.Errorf("%+v works, want the former standby %s without a restart", successor, standby.name)
	}
	wantHandovers(t, apps.kubectl("logs", "--previous", working.name), apps.kubectl("logs", standby.name))
	apps.awaitWebInstances(3)
	bystander.wantNothingLost()
}
