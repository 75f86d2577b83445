//go:build deploy && linux

package kubernetes_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestSettingsAndEvictionsLoseNothing(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("roll", "rollcall")
	must(t, r.apply())
	pods := r.connect(3)
	r.wantSecured()

	holder := r.startServiceHolder()
	must(t, r.helm("upgrade", r.releaseName, chart, "--reuse-values", "--set-json",
		`settings.event-max=1000000,settings.protection=[{"service": "web", "threshold": 0.3}]`))
	pods = r.awaitPods(3, pods...)
	settings, err := r.exec("rollcall-0", "", "server", "--check-config")
	must(t, err)
	if !regexp.MustCompile(`event-max\W+1000000\s`).MatchString(settings) || !strings.Contains(settings, "web") {
		t.Errorf("the new settings are missing:\n%s", settings)
	}

	// The quota keeps the evicted pod from returning.
	r.kubectl("create", "quota", "no-pods", "--hard", "pods=0")
	r.kubectl("wait", "quota/no-pods", "--for", "jsonpath={.status.hard.pods}=0", "--timeout", timeout.String())
	await(t, func() error { return r.evict(pods[2], "") })
	wantRefusal(t, r.evict(pods[1], "?dryRun=All"), "disruption budget")
	r.kubectl("delete", "quota", "no-pods")

	r.awaitPods(3, pods[2])
	r.awaitVoters(3)
	holder.wantNothingLost()
	r.rollcall("doctor")
}

// wantSecured checks that the first node guards its secret, speaks only HTTPS, and accepts the names of the services.
func (r *release) wantSecured() {
	r.addDebugContainer()
	mode := r.kubectl("exec", "rollcall-0", "--container", "files", "--", "stat", "-L", "-c", "%a", "/proc/1/root/secret/cluster.secret")
	if mode != "440" {
		r.t.Errorf("the secret file has the mode %s, want 440", mode)
	}

	_, err := r.exec("rollcall-0", "", "alive", "--addr", "http://localhost:7700")
	wantRefusal(r.t, err, "HTTPS")

	for _, host := range []string{"localhost", "rollcall", "rollcall.roll", "rollcall.roll.svc", "rollcall-nodes", "rollcall-1.rollcall-nodes.roll"} {
		r.rollcall("cluster", "status", "--addr", "https://"+host+":7700")
	}
}

// addDebugContainer adds the guide's container "files" to the first pod.
func (r *release) addDebugContainer() {
	r.t.Helper()
	line, _, _ := strings.Cut(guideBlock(r.t, "kubectl debug"), "\n")
	line = strings.Replace(line, "rollcall-0", r.service+"-0", 1)
	r.kubectl(strings.Fields(line)[1:]...)
	await(r.t, func() error {
		_, err := r.try("exec", r.service+"-0", "--container", "files", "--", "true")
		return err
	})
}

func TestScalingLosesNothing(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("scale", "rollcall")
	must(t, r.apply("replicas=1"))
	pods := r.connect(1)
	holder := r.startServiceHolder()

	wantRefusal(t, r.apply("replicas=5"), "grow to 3 replicas first")
	pods = r.growToThree(pods[0])
	must(t, r.apply("replicas=5"))
	pods = r.awaitPods(5, pods...) // five nodes may share machines, so the pods change
	r.awaitVoters(5)

	wantRefusal(t, r.apply("replicas=3"), "cannot lower replicas")
	r.removeNode(pods[4])
	r.removeNode(pods[3])
	r.kubectl("wait", "pod", "rollcall-3", "rollcall-4", "--for=condition=Ready=false")
	await(t, func() error { return r.apply("replicas=3,spread.keepApart=false") })
	r.awaitPods(3)
	r.awaitVoters(3)

	wantRefusal(t, r.apply("replicas=5"), "delete pvc data-rollcall-3")
	r.kubectl("delete", "pvc", "data-rollcall-3", "data-rollcall-4")
	must(t, r.apply("replicas=5"))
	if !slices.EqualFunc(r.awaitPods(5)[:3], pods[:3], pod.is) {
		t.Error("scaling restarted one of the first three pods")
	}
	r.awaitVoters(5)
	holder.wantNoLeaseLost() // the only node has restarted
}

// removeNode removes a node from the cluster, and waits until its pod is not ready.
func (r *release) removeNode(removed pod) {
	r.t.Helper()
	await(r.t, func() error {
		_, err := r.asAdmin(r.service+"-0", "cluster", "remove", removed.name)
		if slices.ContainsFunc(r.pods(nodePods), func(p pod) bool { return p.is(removed) && p.ready }) {
			return errors.Join(fmt.Errorf("%s is still ready", removed.name), err)
		}
		return nil
	})
}

// TestReinstallKeepsTheData gives all pods new addresses at once, and then takes the first pod's volume.
func TestReinstallKeepsTheData(t *testing.T) {
	onlyInFull(t)
	c := startClusterWithDomain(t, "k8s.example")
	r := c.newRelease(strings.Repeat("n", 63), strings.Repeat("r", 53)) // the longest names
	must(t, r.apply())
	r.connect(3)
	id := r.awaitVoters(3)
	r.rollcall("register", "kept", "--ttl", "1h", "--addr", r.serviceAddress())

	must(t, r.helm("uninstall", r.releaseName))
	r.awaitPods(0)
	must(t, r.apply())
	first := r.awaitPods(3)[0]
	r.rollcall("heartbeat", "kept") // with the old token

	r.kubectl("delete", "pvc/data-"+first.name, "pod/"+first.name)
	r.awaitPods(3, first)
	r.rollcall("heartbeat", "kept")
	if got := r.awaitVoters(3); got != id {
		t.Errorf("the cluster's id is %s, want %s", got, id)
	}

	r.kubectl("delete", "secret", r.service)
	wantRefusal(t, r.apply(), "a new secret would lock out its clients")
}

func TestDrainedNodeWaitsForItsMachine(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("drain", "rollcall")
	workers := r.kubectl("get", "nodes", "--selector", "!node-role.kubernetes.io/control-plane", "--output", "name")
	if len(strings.Fields(workers)) != 3 {
		testenv.Unavailable(t, "a cluster of exactly three workers")
	}
	must(t, r.apply("podLabels.rollcall-test=drain")) // other pods stay
	pods := r.connect(3)
	if got := countMachines(pods); got != 3 {
		t.Errorf("the pods run on %d machines, want 3", got)
	}
	holder := r.startServiceHolder()

	drained := pods[0]
	uncordon := func() { r.kubectl("uncordon", drained.machine) }
	t.Cleanup(uncordon)
	r.kubectl("drain", drained.machine, "--pod-selector", "rollcall-test=drain", "--timeout", timeout.String())
	r.wantUnschedulable(drained)

	uncordon()
	if got := countMachines(r.awaitPods(3, drained)); got != 3 {
		t.Errorf("the pods run on %d machines, want 3", got)
	}
	holder.wantNothingLost()
}

// TestPodsThatShareAMachineRun is what TestPlacement cannot show: that such nodes form a cluster.
func TestPodsThatShareAMachineRun(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("one-machine", "rollcall")
	worker := r.kubectl("get", "nodes", "--output", "jsonpath={.items[-1].metadata.name}")
	must(t, r.apply(onMachines(worker)))
	if got := countMachines(r.connect(3)); got != 1 {
		t.Errorf("the pods run on %d machines, want 1", got)
	}
}

// TestAdditions installs the guide's sidecar, with a variable and a service account.
func TestAdditions(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("additions", "rollcall")
	const further = `
image: {repository: rollcall.test/rollcall, tag: "1"}
replicas: 1
extraEnv: [{name: ROLLCALL_EVENT_MAX, value: "123456"}]
serviceAccount: {create: true, annotations: {example.com/role: backups}}`
	values := filepath.Join(t.TempDir(), "values.yaml")
	must(t, os.WriteFile(values, []byte(guideBlock(t, "sidecars:")+further), 0o600))
	must(t, r.helm("install", r.releaseName, chart, "--values", values))
	node := r.connect(1)[0]

	if got := r.kubectl("get", "pod", node.name, "--output", "jsonpath={.spec.serviceAccountName}"); got != "rollcall" {
		t.Errorf("the pod has the account %s, want rollcall", got)
	}
	if account := r.kubectl("get", "serviceaccount", "rollcall", "--output", "yaml"); !strings.Contains(account, "example.com/role: backups") {
		t.Errorf("the account lacks its annotation:\n%s", account)
	}
	if settings, err := r.exec(node.name, "", "server", "--check-config"); !strings.Contains(settings, "123456") {
		t.Errorf("the variable is missing (%v):\n%s", err, settings)
	}

	auditLog := r.follow(node, "audit")
	r.rollcall("token", "create", "--role", "reader")
	r.kubectl("delete", "pod", node.name)
	if got := auditLog(); !strings.Contains(got, "token_create") {
		t.Errorf("the sidecar has printed %q, want the line of the new token", got)
	}
	await(t, func() error {
		if got := r.exits(); !slices.Contains(got, exit{pod: node.name, container: "audit"}) {
			return fmt.Errorf("got the exits %+v, want one of the sidecar with 0", got)
		}
		return nil
	})
}
