//go:build deploy && linux

package kubernetes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// apiMachine is a node without a kubelet. Its parameters are its name and its taints.
const apiMachine = `
apiVersion: v1
kind: Node
metadata: {name: %[1]s, labels: {kubernetes.io/hostname: %[1]s}}
spec: {taints: [%[2]s]}
status: {allocatable: {cpu: "8", memory: 32Gi, pods: "110"}}
`

// TestPlacement asks a real scheduler where the pods go. Its machines exist only in the API, so it
// needs no cgroups, and no pod runs.
func TestPlacement(t *testing.T) {
	testenv.NeedPrograms(t, "helm")
	t.Parallel()
	c := runClusterScript(t, 0, defaultDomain)
	machines := c.createNamespace("machines")
	machines.create(fmt.Sprintf(apiMachine, "control-plane", "{key: node-role.kubernetes.io/control-plane, effect: NoSchedule}"))
	for i := range 3 {
		machines.create(fmt.Sprintf(apiMachine, fmt.Sprint("machine-", i), ""))
	}

	for name, scenario := range map[string]func(*cluster){
		"a drained pod waits for a free machine":         placeAfterDrain,
		"one machine is enough":                          placeOnOneMachine,
		"an upgrade spares pods that share their worker": placeOnOneWorker,
		"an upgrade waits for a pod without a machine":   upgradeWhileAPodIsDown,
	} {
		t.Run(name, func(t *testing.T) { scenario(c.in(t)) })
	}
}

// in returns the cluster for a subtest.
func (c *cluster) in(t *testing.T) *cluster {
	shared := *c
	shared.t = t
	return &shared
}

// wantMachines waits until three pods are scheduled, and checks on how many machines.
func (r *release) wantMachines(want int) (pods []pod) {
	r.t.Helper()
	await(r.t, func() error {
		pods = r.pods(nodePods)
		if len(pods) != 3 || pods[0].machine == "" || pods[1].machine == "" || pods[2].machine == "" {
			return fmt.Errorf("got the pods %+v, want three with a machine", pods)
		}
		return nil
	})
	if got := countMachines(pods); got != want {
		r.t.Errorf("the pods are on %d machines, want %d", got, want)
	}
	return pods
}

// wantUnschedulable waits until the scheduler has seen the replacement of a pod, and checks that it has found no machine.
func (r *release) wantUnschedulable(old pod) {
	r.t.Helper()
	var placement string
	await(r.t, func() (err error) {
		placement, err = r.try("get", "pod", old.name, "--output", "jsonpath={.spec.nodeName}{.status.conditions[0].reason}")
		if err == nil && (placement == "" || strings.HasPrefix(placement, old.machine)) {
			return fmt.Errorf("the scheduler has not seen the new pod: %q", placement)
		}
		return err
	})
	if placement != "Unschedulable" {
		r.t.Fatalf("the drained pod went to %s, want no machine", placement)
	}
}

func placeAfterDrain(c *cluster) {
	r := c.newRelease("drain", "rollcall")
	must(c.t, r.apply())
	drained := r.wantMachines(3)[0]

	// The test does the work of the node controller and the kubelet.
	const cordoned = "node.kubernetes.io/unschedulable:NoSchedule"
	r.kubectl("cordon", drained.machine)
	r.kubectl("taint", "node", drained.machine, cordoned)
	r.kubectl("delete", "pod", drained.name, "--force")
	r.wantUnschedulable(drained)

	r.kubectl("uncordon", drained.machine)
	r.kubectl("taint", "node", drained.machine, cordoned+"-")
	r.wantMachines(3)
}

// onMachines returns the values that confine the pods to some machines, whose names are separated by commas.
func onMachines(names string) string {
	const term = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0]."
	return term + "key=kubernetes.io/hostname," + term + "operator=In," + term + "values={" + names + "}"
}

func placeOnOneMachine(c *cluster) {
	r := c.newRelease("one-machine", "rollcall")
	must(c.t, r.apply(onMachines("machine-0")))
	r.wantMachines(1)
}

func placeOnOneWorker(c *cluster) {
	r := c.newRelease("one-worker", "rollcall")
	must(c.t, r.apply(onMachines("machine-1,control-plane"), "spread.keepApart=false"))
	r.wantMachines(1)

	must(c.t, r.apply(onMachines("machine-1,control-plane")))
	if got := r.kubectl("get", "statefulset", "rollcall", "--output", "jsonpath={.metadata.generation}"); got != "1" {
		c.t.Errorf("the StatefulSet has the generation %s after the upgrade to the default, want 1", got)
	}
}
