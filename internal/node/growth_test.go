package node

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/node/config"
)

// expectNotAdmitted checks that the nodes belong to no cluster, and say why.
func (c grownCluster) expectNotAdmitted(why string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		r := c.nodes[name]
		if got := fmt.Sprint(r.Status().Ready); !strings.Contains(got, why) || r.dir.Identity().ClusterID != "" {
			c.t.Fatalf("%s: got cluster %q and %q, want no cluster and %q", name, r.dir.Identity().ClusterID, got, why)
		}
	}
}

func TestFirstNodeAdmitsVotersOnceItsSettingsAreSafe(t *testing.T) {
	for _, tt := range []struct {
		name         string
		unsafe, safe config.Config
	}{
		{"no flags", config.Config{}, config.Config{Join: []string{testHost(2), testHost(3)}}},
		{"expects one", config.Config{BootstrapExpect: 1, Join: []string{testHost(2)}}, config.Config{Join: []string{testHost(2)}}},
		{"joins itself", config.Config{Join: []string{testHost(1)}}, config.Config{BootstrapExpect: 3, Join: []string{testHost(1)}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runInBubble(t, func(empty *cluster) {
				c, t := grownCluster{cluster: empty}, empty.t
				n1 := c.start(1, tt.unsafe.BootstrapExpect, tt.unsafe.Join...)
				edge := c.startNodeAt("edge", testHost(8), config.Config{Edge: true, Join: []string{testHost(1)}})
				c.awaitReady()
				held := c.grantLease(edge, "lock", time.Minute)

				c.start(2, 0, testHost(1))
				c.start(3, 3, testHost(1))
				sleep(5 * time.Second)
				c.expectNotAdmitted(advice.BootstrapCure("n1"), "n2", "n3")
				view, err := n1.LocalCluster()
				c.check(err)
				if waiting, first := advice.WaitingNodes(&view); first != "n1" || !slices.Equal(waiting, []string{"n2", "n3"}) {
					t.Errorf("got %v waiting for %q, want n2 and n3 waiting for n1", waiting, first)
				}

				c.stop("n1")
				c.start(1, tt.safe.BootstrapExpect, tt.safe.Join...)
				c.awaitThreeVoters()
				c.renewLease(c.nodes["n2"], "lock", held.Epoch, 1)

				c.stop("n1")
				c.wipeFirst()
				c.isolateNode(n1)
				c.start(1, tt.safe.BootstrapExpect, tt.safe.Join...)
				sleep(5 * time.Second)
				c.expectNotAdmitted("belongs to no cluster", "n1")
			})
		})
	}
}

func TestWaitingNodesDoNotBootstrapWhileTheFirstNodeRestarts(t *testing.T) {
	runInBubble(t, func(empty *cluster) {
		c := grownCluster{cluster: empty}
		c.start(1, 1)
		c.awaitReady()
		for i := 2; i <= 4; i++ {
			c.start(i, 3, testHost(1), testHost(2))
		}
		sleep(3 * time.Second)

		c.stop("n1")
		sleep(10 * time.Second)
		c.expectNotAdmitted("for n1, the only voter", "n2", "n3", "n4")

		c.wipeFirst() // its cluster is gone, so they may bootstrap one
		c.start(1, 3, testHost(2))
		c.awaitThreeVoters()
	})
}

func TestSoleVoterServesWithSafeSettingsBeforeTheOthersExist(t *testing.T) {
	runInBubble(t, func(empty *cluster) {
		c := grownCluster{cluster: empty}
		n1 := c.start(1, 0)
		c.awaitReady()
		held := c.grantLease(n1, "lock", 10*time.Second)

		c.readyTimeout = 2 * time.Second
		for i, expect := range []int{0, 3} {
			c.stop("n1")
			n1 = c.start(1, expect, testHost(1), testHost(2))
			c.awaitReady()
			c.renewLease(n1, "lock", held.Epoch, uint64(i+1))
		}
	})
}

func TestSoleVoterGivesNoVoteToEdgesThatBecomeSpares(t *testing.T) {
	runInBubble(t, func(empty *cluster) {
		c := grownCluster{cluster: empty}
		n1 := c.start(1, 1)
		for i := 2; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{Edge: true})
		}
		c.awaitReady()

		c.stop("n2", "n3")
		c.start(2, 0, testHost(1))
		c.start(3, 0, testHost(1))
		sleep(10 * time.Second)
		if got := n1.countVoters(); got != 1 {
			c.t.Errorf("got %d voters, want 1", got)
		}
		c.mustRequest(n1, "GET", "/readyz", nil, http.StatusOK)
	})
}

func TestFollowerWithUnsafeSettingsHasAnIncidentUntilTheyAreFixed(t *testing.T) {
	runGrown(t, "none", func(t *testing.T, c grownCluster) {
		if c.awaitLeader().name == "n1" {
			t.Fatal("got n1 as the leader, want it to follow after its restart")
		}
		sleep(5 * time.Second)

		want := "node n1 " + advice.BootstrapRisk + ": " + advice.BootstrapCure("n1")
		open := c.listIncidents(c.nodes["n1"], "").Incidents
		if len(open) != 1 || open[0].Summary != want || open[0].Severity != wire.SeverityWarning {
			t.Fatalf("got %+v, want the warning %q", open, want)
		}

		c.stop("n1")
		c.start(1, 0, testHost(2))
		sleep(70 * time.Second)
		if open := c.listIncidents(c.nodes["n1"], "").Incidents; len(open) != 0 {
			t.Errorf("got %+v, want no incident", open)
		}
	})
}
