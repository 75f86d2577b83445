//go:build deploy && linux

package kubernetes_test

import (
	"os/exec"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestUpgradeFromTheLastRelease upgrades the chart and the image under the applications. The scheduler has the old program.
func TestUpgradeFromTheLastRelease(t *testing.T) {
	onlyInFull(t)
	if lastRelease == "" {
		testenv.Missing(t, "ROLLCALL_UPGRADE_FROM, which make test-kubernetes sets")
	}
	c := startCluster(t)
	nodes := c.newRelease("rollcall", "rollcall")
	nodes.chart = releasedChart(t)
	nodes.version = lastRelease
	must(t, nodes.apply())
	old := nodes.connect(3)
	id := nodes.awaitVoters(3)

	user := newReader(c)
	user.paste("kubectl config set-context --current --namespace rollcall\n")
	apps := user.deployApplications(nodes)
	apps.awaitWebInstances(3)
	working, standby := apps.awaitScheduler()
	apps.kubectl("set", "image", "deployment/scheduler", "scheduler="+testRegistry+"/shop:"+lastRelease)
	apps.awaitScheduler(working, standby)
	leases := apps.leases()
	holder := nodes.startServiceHolder()

	nodes.chart = chart
	nodes.version = current
	must(t, nodes.apply())
	nodes.awaitPods(3, old...)
	if got := nodes.awaitVoters(3); got != id {
		t.Errorf("the cluster's id is %s, want %s", got, id)
	}
	var status wire.Cluster
	nodes.query(&status, "cluster", "status")
	for _, node := range status.Nodes {
		if node.Version == lastRelease {
			t.Errorf("%s still has the version %s", node.ID, node.Version)
		}
	}

	apps.awaitRenewals()
	holder.wantNothingLost()
	apps.wantSameLeases(leases)
	apps.wantNoIncident()
}

// releasedChart returns the directory of the last release's chart.
func releasedChart(t *testing.T) string {
	dir := t.TempDir()
	extract := exec.Command("bash", "-o", "pipefail", "-c", `git archive "$0:deploy/helm/rollcall" | tar -x -C "$1"`, lastRelease, dir)
	extract.Dir = root
	_, err := output(extract)
	must(t, err)
	return dir
}
