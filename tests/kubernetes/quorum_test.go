//go:build deploy && linux

package kubernetes_test

import (
	"fmt"
	"strings"
	"testing"
)

// keepDown deletes a pod, and keeps its successor from starting until the returned function is called.
func (r *release) keepDown(p pod) (release func()) {
	r.t.Helper()
	r.kubectl("cordon", p.machine)
	r.kubectl("delete", "pod", p.name)
	r.wantUnschedulable(p)
	return func() { r.kubectl("uncordon", p.machine) }
}

// awaitDelayedStop waits until a deleted pod says that the quorum needs it.
func (r *release) awaitDelayedStop(p pod) {
	r.t.Helper()
	await(r.t, func() error {
		if log, err := r.try("logs", p.name); !strings.Contains(log, "delays its stop") {
			return fmt.Errorf("%s does not wait (%v):\n%s", p.name, err, log)
		}
		return nil
	})
}

// TestRolloutKeepsTheQuorum restarts the pods while the first one is down: without the chart's
// checks, as Argo CD does, and with them. Then it uninstalls the chart in that state.
func TestRolloutKeepsTheQuorum(t *testing.T) {
	onlyInFull(t)
	needOwnMachines(t)
	r := startCluster(t).newRelease("rollcall", "rollcall")
	must(t, r.apply())
	pods := r.connect(3)
	holders := []*holder{r.startServiceHolder(), r.startListHolder("")}

	uncordon := r.keepDown(pods[0])
	r.kubectl("cordon", pods[2].machine) // the scheduler ignores a terminating pod, and would start the first one beside it
	r.kubectl("rollout", "restart", "statefulset/rollcall")
	r.awaitDelayedStop(pods[2])
	for i, address := range []string{r.serviceAddress(), "https://rollcall-2.rollcall-nodes:7700"} {
		_, err := r.asAdmin(pods[1].name, "register", fmt.Sprint("meanwhile-", i), "--ttl", "1h", "--addr", address)
		must(t, err)
	}
	_, err := r.exec(pods[2].name, "", "healthcheck", "--addr", "http://localhost:7703")
	must(t, err)
	uncordon()
	r.kubectl("uncordon", pods[2].machine)
	r.kubectl("rollout", "status", "statefulset/rollcall", "--timeout", timeout.String())
	pods = r.awaitPods(3, pods...)

	uncordon = r.keepDown(pods[0])
	r.upgradePaused(func() error { return r.apply("spread.keepApart=false") }, quorumRefusal, func() {
		uncordon()
		r.awaitPods(3, pods[0])
	})
	pods = r.awaitPods(3, pods...)
	for _, h := range holders {
		h.wantNothingLost()
	}

	r.kubectl("create", "quota", "no-pods", "--hard", "pods=0")
	r.kubectl("wait", "quota/no-pods", "--for", "jsonpath={.status.hard.pods}=0", "--timeout", timeout.String())
	r.kubectl("delete", "pod", pods[0].name)
	must(t, r.helm("uninstall", r.releaseName))
	r.awaitPods(0) // long before quorumWaitSeconds
}

// TestGrownClusterSurvivesItsFirstVolume takes the volume of the pod that has bootstrapped alone, while
// it cannot reach the others.
func TestGrownClusterSurvivesItsFirstVolume(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("grown", "rollcall")
	must(t, r.apply("replicas=1"))
	first := r.connect(1)[0]
	id := r.awaitVoters(1)
	r.rollcall("register", "kept", "--ttl", "1h")

	r.growToThree(first)
	r.awaitVoters(3)

	r.kubectl("scale", "statefulset/rollcall", "--replicas", "0")
	r.awaitPods(0)
	r.kubectl("delete", "pvc", "data-rollcall-0")
	r.kubectl("scale", "statefulset/rollcall", "--replicas", "1")
	await(t, func() error {
		if _, err := r.exec(first.name, "", "healthcheck"); err == nil || !strings.Contains(err.Error(), "until 3 new nodes") {
			return fmt.Errorf("got the health %v, want a node that waits for others", err)
		}
		return nil
	})

	r.kubectl("scale", "statefulset/rollcall", "--replicas", "3")
	r.awaitPods(3)
	if got := r.awaitVoters(3); got != id {
		t.Errorf("the cluster's id is %s, want %s", got, id)
	}
	r.rollcall("heartbeat", "kept")
}

// growToThree follows the steps with which the chart refuses to grow from one pod.
func (r *release) growToThree(first pod) (pods []pod) {
	r.t.Helper()
	r.upgradePaused(func() error { return r.apply("replicas=3") }, growthRefusal, func() { pods = r.awaitPods(3, first) })
	return pods
}
