//go:build deploy && linux

package kubernetes_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

func countMachines(pods []*sandbox) int {
	machines := map[string]bool{}
	for _, s := range pods {
		machines[s.pod.Spec.NodeName] = true
	}
	return len(machines)
}

// testDrain drains one of three machines under load.
func testDrain(t *testing.T, k *kubelet) {
	r := newRelease(t, k, "drain", "rollcall")
	must(t, r.apply("podLabels.drain=this")) // the other releases stay
	drained := r.connect(3)[0]
	check := r.startLoad()
	machine := drained.pod.Spec.NodeName
	r.kubectl("taint", "node", machine, "node.kubernetes.io/unschedulable:NoSchedule") // as the node controller does after a cordon
	r.kubectl("drain", machine, "--pod-selector", "drain=this")
	var placed string
	clustertest.Await(t, timeout, func(context.Context) (err error) {
		placed, err = run("kubectl", "-n", r.namespace, "get", "pod", "rollcall-0", "-o", "jsonpath={.spec.nodeName}{.status.conditions[0].reason}")
		if err == nil && (placed == "" || strings.HasPrefix(placed, machine)) {
			return fmt.Errorf("the scheduler has not seen the new pod: %q", placed)
		}
		return err
	})
	if placed != "Unschedulable" {
		t.Fatalf("the drained pod went to %s", placed)
	}
	r.kubectl("uncordon", machine)
	r.kubectl("taint", "node", machine, "node.kubernetes.io/unschedulable:NoSchedule-")
	if got := countMachines(r.awaitPods(3, drained)); got != 3 {
		t.Errorf("the pods run on %d machines", got)
	}
	check()
}

// testFewMachines installs the defaults on one machine, and upgrades a release that has one machine
// and a control plane.
func testFewMachines(t *testing.T, k *kubelet) {
	const term = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0]."
	on := func(machines string) string {
		return term + "key=kubernetes.io/hostname," + term + "operator=In," + term + "values={" + machines + "}"
	}
	alone := newRelease(t, k, "one-machine", "rollcall")
	must(t, alone.apply(on("machine-0")))
	if got := countMachines(alone.awaitPods(3)); got != 1 {
		t.Errorf("the pods run on %d machines", got)
	}
	must(t, alone.helm("uninstall", alone.name))

	r := newRelease(t, k, "one-worker", "rollcall")
	must(t, r.apply(on("machine-1,control-plane"), "spread.keepApart=false"))
	r.awaitPods(3)
	must(t, r.apply(on("machine-1,control-plane")))
	if got := r.kubectl("get", "statefulset", "rollcall", "-o", "jsonpath={.metadata.generation}"); got != "1" {
		t.Errorf("the upgrade to the default has changed the StatefulSet, to generation %s", got)
	}
	must(t, r.helm("uninstall", r.name))
}

// testAdditions installs the manual's example of a sidecar, with a variable and a service account.
func testAdditions(t *testing.T, k *kubelet) {
	manual, err := os.ReadFile("../../docs/operating/kubernetes.md")
	must(t, err)
	_, example, _ := strings.Cut(string(manual), "audit log to a sidecar:\n\n```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	values := filepath.Join(labDir, "additions.yaml")
	must(t, os.WriteFile(values, []byte(example+`extraEnv: [{name: ROLLCALL_EVENT_MAX, value: "123456"}]
serviceAccount: {create: true, annotations: {example.com/role: backups}}`), 0o600))

	r := newRelease(t, k, "additions", "rollcall")
	must(t, r.helm("install", r.name, chart, "--values", values, "--set", image+",replicas=1,clusterDomain="+clusterDomain))
	pod := r.connect(1)[0]
	if spec := pod.pod.Spec; len(spec.Containers) != 2 || spec.ServiceAccountName != "rollcall" {
		t.Errorf("the pod has %d containers and the account %s", len(spec.Containers), spec.ServiceAccountName)
	}
	if account := r.kubectl("get", "serviceaccount", "rollcall", "-o", "yaml"); !strings.Contains(account, "example.com/role: backups") {
		t.Errorf("the account lacks its annotation:\n%s", account)
	}
	if settings, err := pod.exec("", "server", "--check-config"); !strings.Contains(settings, "123456") {
		t.Errorf("the variable is missing (%v):\n%s", err, settings)
	}
	r.rollcall(pod, "token", "create", "--role", "reader")
	clustertest.Await(t, timeout, func(context.Context) error {
		if log, err := os.ReadFile(filepath.Join(pod.host.Dir, "audit/audit.log")); !strings.Contains(string(log), "token_create") {
			return fmt.Errorf("the volume has the audit log %q: %w", log, err)
		}
		return nil
	})
}
