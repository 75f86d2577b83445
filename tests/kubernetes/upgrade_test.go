//go:build deploy && linux

package kubernetes_test

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestUpgradeFromTheLastRelease upgrades the chart and the image under the applications of that release.
func TestUpgradeFromTheLastRelease(t *testing.T) {
	onlyInFull(t)
	if lastRelease == "" {
		testenv.Missing(t, "ROLLCALL_UPGRADE_FROM, which make test-kubernetes sets")
	}
	c := startCluster(t)
	nodes := c.newRelease("rollcall", "rollcall")
	checkout := clustertest.Checkout(t, root, lastRelease)
	nodes.chart = checkout + "/deploy/helm/rollcall"
	nodes.version = lastRelease
	must(t, nodes.apply())
	old := nodes.connect(3)
	id := nodes.awaitVoters(3)

	user := newReaderOf(c, lastRelease, checkout)
	user.paste("kubectl config set-context --current --namespace rollcall\n")
	apps := user.deployApplications(nodes)
	apps.awaitWebInstances(3)
	apps.awaitScheduler()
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
