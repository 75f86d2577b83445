//go:build deploy && linux

package kubernetes_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	newSetting    = "settings.log-level=debug"
	quorumRefusal = "which the quorum needs"
	growthRefusal = "admits other nodes only after it has restarted"
)

// TestRolloutChecks runs the chart's checks against a real controller. No pod runs, so the test says which are ready.
func TestRolloutChecks(t *testing.T) {
	onlyInFull(t)
	testenv.NeedPrograms(t, "helm")
	t.Parallel()
	c := runClusterScript(t, 0, defaultDomain)

	for name, scenario := range map[string]func(*cluster){
		"which upgrades are refused":       refuseOnlyDangerousUpgrades,
		"a stalled rollout is repaired":    repairStalledRollout,
		"a terminating pod is not ready":   upgradeDuringDrain,
		"pods without their StatefulSet":   upgradeOrphans,
		"five shrink to three":             shrinkWithVotersDown,
		"an installer that sees no pods":   upgradeWithoutPodRights,
		"the pods of the previous release": upgradeLastChart,
	} {
		t.Run(name, func(t *testing.T) { scenario(c.in(t)) })
	}
}

// idleRelease is a release whose pods get no machine. The test sets their status, as a kubelet would.
type idleRelease struct {
	*release
	replicas int
}

func (c *cluster) newIdleRelease(namespace string, replicas int) *idleRelease {
	return &idleRelease{release: c.newRelease(namespace, "rollcall"), replicas: replicas}
}

func (r *idleRelease) apply(values ...string) error {
	return r.release.apply(append(values, fmt.Sprint("replicas=", r.replicas), "nodeSelector.machine=none")...)
}

// install installs the chart, and makes the pods with these numbers ready.
func (r *idleRelease) install(ready ...int) {
	r.t.Helper()
	must(r.t, r.apply())
	r.setReady(ready...)
}

func (r *idleRelease) setStatus(number int, status string) {
	r.t.Helper()
	await(r.t, func() error {
		_, err := r.try("patch", "pod", fmt.Sprint("rollcall-", number), "--subresource", "status", "--patch", `{"status": `+status+`}`)
		return err
	})
}

// setReady makes these pods ready, and waits until the controller has seen that.
func (r *idleRelease) setReady(numbers ...int) {
	r.t.Helper()
	for _, number := range numbers {
		r.setStatus(number, `{"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}`)
	}

	await(r.t, func() error {
		got := r.kubectl("get", "statefulset", "rollcall", "--output", "jsonpath={.status.readyReplicas}/{.status.replicas}")
		want := strings.TrimPrefix(fmt.Sprint(r.countReady(), "/", r.replicas), "0")
		if got != want {
			return fmt.Errorf("the StatefulSet has %s ready pods, want %s", got, want)
		}
		return nil
	})
}

func (r *idleRelease) countReady() int {
	return len(slices.DeleteFunc(r.pods(nodePods), func(p pod) bool { return !p.ready }))
}

// awaitReplaced waits until there is a successor of the pod.
func (r *release) awaitReplaced(old pod) {
	r.t.Helper()
	await(r.t, func() error {
		if !slices.ContainsFunc(r.pods(nodePods), func(p pod) bool { return p.name == old.name && !p.is(old) }) {
			return fmt.Errorf("%s is not replaced", old.name)
		}
		return nil
	})
}

var quotedCommand = regexp.MustCompile("`((?:kubectl|helm) .*?)`")

// commandsOf checks a refusal, and returns the commands of kubectl and Helm that it advises.
func (r *release) commandsOf(refusal error, text string, count int) (commands []string) {
	r.t.Helper()
	wantRefusal(r.t, refusal, text)
	for _, match := range quotedCommand.FindAllStringSubmatch(refusal.Error(), -1) {
		commands = append(commands, match[1])
	}
	if len(commands) != count {
		r.t.Fatalf("got the commands %q, want %d", commands, count)
	}
	return commands
}

// upgradePaused follows the steps with which the chart refuses an upgrade. awaitReady waits for the pods.
func (r *release) upgradePaused(upgrade func() error, refusal string, awaitReady func()) {
	r.t.Helper()
	commands := r.commandsOf(upgrade(), refusal, 3)
	pause, replace, resume := commands[0], commands[1], commands[2]

	r.cluster.run("sh", "-c", pause)
	must(r.t, upgrade())
	if notes := r.cluster.run("helm", "get", "notes", r.releaseName, "--namespace", r.name); !strings.Contains(notes, resume) {
		r.t.Errorf("the notes lack %q:\n%s", resume, notes)
	}

	r.cluster.run("sh", "-c", replace)
	awaitReady()
	r.cluster.run("sh", "-c", resume)
}

// upgradeWithFirstPodDown follows the steps of the refusal, and checks that two pods are ready at each of them.
func (r *idleRelease) upgradeWithFirstPodDown() {
	old := r.pods(nodePods)
	r.upgradePaused(func() error { return r.apply(newSetting) }, quorumRefusal, func() {
		r.awaitReplaced(old[0])
		if got := r.countReady(); got != 2 {
			r.t.Fatalf("got %d ready pods during the pause, want 2", got)
		}
		r.setReady(0)
	})

	r.awaitReplaced(old[2])
	if got := r.countReady(); got != 2 {
		r.t.Errorf("got %d ready pods after the pause, want 2", got)
	}
}

func upgradeWhileAPodIsDown(c *cluster) {
	r := c.newIdleRelease("pod-down", 3)
	r.install(1, 2)
	r.upgradeWithFirstPodDown()
}

func upgradeLastChart(c *cluster) {
	if lastRelease == "" {
		testenv.Missing(c.t, "ROLLCALL_UPGRADE_FROM, which make test-kubernetes sets")
	}
	r := c.newIdleRelease("last-chart", 3)
	r.chart = clustertest.Checkout(c.t, root, lastRelease) + "/deploy/helm/rollcall"
	r.install(1, 2)

	r.chart = chart
	wantRefusal(c.t, r.helm("upgrade", r.releaseName, chart, "--reuse-values"), quorumRefusal)
	r.upgradeWithFirstPodDown()
}

func refuseOnlyDangerousUpgrades(c *cluster) {
	for i, test := range []struct {
		name     string
		from, to int // replicas
		ready    []int
		value    string
		refusal  string
	}{
		{name: "the only pod", from: 1, to: 1, ready: []int{0}, value: newSetting},
		{name: "one grows", from: 1, to: 3, ready: []int{0}, value: newSetting, refusal: growthRefusal},
		{name: "all ready", from: 3, to: 3, ready: []int{0, 1, 2}, value: newSetting},
		{name: "the middle pod is down", from: 3, to: 3, ready: []int{0, 2}, value: newSetting, refusal: "stop rollcall-2"},
		{name: "a new label", from: 3, to: 3, ready: []int{1, 2}, value: "podLabels.a=b", refusal: quorumRefusal},
		{name: "no pod restarts", from: 3, to: 3, ready: []int{1, 2}, value: "service.annotations.a=b"},
		{name: "the highest pod is down", from: 3, to: 3, ready: []int{0, 1}, value: newSetting},
		{name: "the quorum is lost", from: 3, to: 3, ready: []int{2}, value: newSetting},
		{name: "all down", from: 3, to: 3, value: newSetting},
		{name: "new pods come first", from: 3, to: 5, ready: []int{1, 2}, value: newSetting},
		{name: "one of five is down", from: 5, to: 5, ready: []int{1, 2, 3, 4}, value: newSetting},
		{name: "two of five are down", from: 5, to: 5, ready: []int{1, 3, 4}, value: newSetting, refusal: "not ready: rollcall-0, rollcall-2"},
		{name: "the highest of five is one of them", from: 5, to: 5, ready: []int{1, 2, 3}, value: newSetting},
	} {
		c.t.Run(test.name, func(t *testing.T) {
			r := c.in(t).newIdleRelease(fmt.Sprint("case-", i), test.from)
			r.install(test.ready...)

			r.replicas = test.to
			if err := r.apply(test.value); test.refusal == "" {
				must(t, err)
			} else {
				wantRefusal(t, err, test.refusal)
			}
		})
	}
}

func repairStalledRollout(c *cluster) {
	r := c.newIdleRelease("stalled", 3)
	r.install(0, 1, 2)
	replaceHighest := func(change func() error) {
		old := r.pods(nodePods)
		must(c.t, change())
		r.awaitReplaced(old[2])
		r.setReady()
		if got := r.countReady(); got != 2 {
			c.t.Fatalf("got %d ready pods, want 2", got)
		}
	}

	replaceHighest(func() error { return r.apply("settings.wrong=1") })
	replaceHighest(func() error { return r.apply("settings.wrong=2") })
	replaceHighest(func() error { return r.helm("rollback", r.releaseName, "1") })
	r.setReady(2)

	// A rollout that stalls at the second pod can be continued, but not turned back.
	middle := r.pods(nodePods)[1]
	replaceHighest(func() error { return r.apply(newSetting) })
	r.setStatus(2, `{"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}`)
	r.awaitReplaced(middle)
	r.setReady()
	must(c.t, r.apply(newSetting))
	wantRefusal(c.t, r.apply(), "delete pod rollcall-1")
}

func upgradeDuringDrain(c *cluster) {
	r := c.newIdleRelease("terminating", 3)
	r.install(0, 1, 2)
	r.kubectl("patch", "pod", "rollcall-0", "--patch", `{"metadata": {"finalizers": ["rollcall.test/stays"]}}`)
	r.kubectl("delete", "pod", "rollcall-0", "--wait=false")
	r.kubectl("wait", "statefulset/rollcall", "--for", "jsonpath={.status.updatedReplicas}=2", "--timeout", timeout.String())

	wantRefusal(c.t, r.apply(newSetting), "not ready: rollcall-0")
}

func upgradeOrphans(c *cluster) {
	r := c.newIdleRelease("orphans", 3)
	r.install(1, 2)
	r.kubectl("delete", "statefulset", "rollcall", "--cascade=orphan")
	restore := r.commandsOf(r.apply(newSetting, "storage.size=20Gi"), quorumRefusal, 1)[0]
	c.run("sh", "-c", restore)
	r.setReady()

	r.kubectl("delete", "statefulset", "rollcall", "--cascade=orphan")
	must(c.t, r.apply("storage.size=20Gi")) // restarts no pod
}

func shrinkWithVotersDown(c *cluster) {
	r := c.newIdleRelease("shrink", 5)
	r.install(0, 1, 2)
	r.replicas = 3
	wantRefusal(c.t, r.apply(), "still have votes (rollcall-3, rollcall-4)")

	const removed = `{"phase": "Running", "containerStatuses": [{"name": "rollcall", "started": true, "ready": false}]}`
	r.setStatus(4, removed)
	wantRefusal(c.t, r.apply(), "still have votes (rollcall-3)")
	r.setStatus(3, removed)
	must(c.t, r.apply())
}

func upgradeWithoutPodRights(c *cluster) {
	r := c.newIdleRelease("no-rights", 3)
	r.kubectl("create", "role", "installer", "--verb", "*", "--resource", "secrets,services,persistentvolumeclaims,statefulsets,poddisruptionbudgets")
	r.kubectl("create", "rolebinding", "installer", "--role", "installer", "--user", "installer")
	apply := func(values string) error {
		return r.helm("upgrade", "--install", r.releaseName, chart, "--kube-as-user", "installer",
			"--set", "image.repository=rollcall,image.tag=1,nodeSelector.machine=none,"+values)
	}

	must(c.t, apply("settings.event-max=1"))
	r.setReady(0, 1, 2)
	highest := r.pods(nodePods)[2]
	must(c.t, apply("settings.event-max=2"))
	r.awaitReplaced(highest)
	r.setReady()

	must(c.t, apply("settings.event-max=2"))
	wantRefusal(c.t, apply("settings.event-max=3"), `cannot get resource "pods"`)
	c.run("sh", "-c", strings.ReplaceAll(pauseCommand(c.t), "kubectl", "kubectl --as installer --namespace "+r.name))
	must(c.t, apply("settings.event-max=3"))
}

// pauseCommand returns the guide's command that pauses a rollout.
func pauseCommand(t *testing.T) string {
	line, _, _ := strings.Cut(guideBlock(t, "OnDelete"), "\n")
	return line
}
