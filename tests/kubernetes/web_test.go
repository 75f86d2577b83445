//go:build deploy && linux

package kubernetes_test

import (
	"testing"
)

// startApplications follows the guide up to the running applications.
func startApplications(t *testing.T) *applications {
	user := newReader(startCluster(t))
	return user.deployApplications(user.install())
}

func TestWebOpensAnIncidentOnlyForACrash(t *testing.T) {
	onlyInFull(t)
	apps := startApplications(t)
	pods := apps.awaitWebInstances(3)

	// The new pods get the narrower token that the guide allows.
	token := apps.nodes.rollcall("token", "create", "--role", "service", "--id", "web-*", "--service", "web")
	apps.kubectl("delete", "secret", "web-rollcall")
	apps.kubectl("create", "secret", "generic", "web-rollcall", "--from-literal", "token="+token)
	apps.kubectl("rollout", "restart", "deployment/web")
	apps.awaitWebInstances(3, pods...)

	apps.kubectl("scale", "deployment/web", "--replicas", "5")
	apps.awaitWebInstances(5)
	apps.kubectl("scale", "deployment/web", "--replicas", "2")
	pods = apps.awaitWebInstances(2)

	must(t, apps.evict(pods[0], ""))
	pods = apps.awaitWebInstances(2, pods[0])
	apps.awaitRenewals()
	apps.wantNoIncident()

	if _, err := apps.get(pods[0], "/kill"); err == nil {
		t.Error("the program has responded, want it to die")
	}
	apps.awaitFailure(pods[0].name, "SIGKILL")
	apps.awaitWebInstances(2)
}

// TestKilledContainerOpensAnIncident kills rollcall and the program together, as the kernel does for lack
// of memory. The protection rule would hold the old lease for minutes, which must delay neither the incident nor the restart.
func TestKilledContainerOpensAnIncident(t *testing.T) {
	onlyInFull(t)
	needOwnMachines(t)
	user := newReader(startCluster(t))
	nodes := user.install()
	old := nodes.awaitPods(3)
	must(t, nodes.helm("upgrade", "rollcall", chart, "--reuse-values", "--set-json",
		`settings.protection=[{"service": "web", "threshold": 0.3, "min_population": 2, "fallback": true}]`))
	nodes.awaitPods(3, old...)
	apps := user.deployApplications(nodes)
	killed := apps.awaitWebInstances(3)[0]

	pid := apps.cluster.run("pgrep", "--full", "^rollcall run .*--id="+killed.name)
	apps.cluster.run("kill", "-KILL", pid)
	apps.awaitFailure(killed.name, "it was killed, and has restarted")
	if got := apps.awaitWebInstances(3)[0].restarts; got != 1 {
		t.Errorf("the container has restarted %d times, want once", got)
	}
}
