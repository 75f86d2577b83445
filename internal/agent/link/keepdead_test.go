package link

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

const testKeep = 30 * time.Second

func TestADeadMachineStaysAsCritical(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		b, a := c.newAgent("m2", "b").serve(testKeep), c.newAgent("m1").serve(0)
		watched := a.watch()
		a.want(2*testKeep, "", "b")
		index := a.index("catalog/services")
		b.kill()
		if a.want(testTTL+time.Second, "passing", ""); a.index("catalog/services") == index {
			t.Error("the index of catalog/services has not moved")
		}
		if state := c.state("b@m2"); state != "" {
			t.Errorf("the lease of the service is %s", state)
		}
		late := c.newAgent("m3").serve(0)
		late.want(testKeep*3/4, "", "b:critical")
		if members := late.send(t.Context(), "GET", "agent/members", "").Body.String(); strings.Count(members, `"Status":4`) != 1 {
			t.Errorf("the members are %s, want one that has failed", members)
		}
		sleep(testKeep / 4)
		a.wantLists(watched, "b", "b:critical", "")
	})
}

func TestAMachineReturnsWithoutTheServicesThatItLost(t *testing.T) {
	for _, keep := range []time.Duration{0, testKeep, time.Hour} {
		t.Run(keep.String(), func(t *testing.T) {
			inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
				b, a := c.newAgent("m2", "b", "lost").serve(testKeep), c.newAgent("m1").serve(0)
				epoch := c.epoch("lost@m2")
				b.kill()
				a.want(2*testTTL, "", "b:critical lost:critical")
				b.successor("b").serve(keep)
				a.want(time.Second, "", "b")
				if l := must(c.admin.Lease(t.Context(), "lost@m2")); l.Epoch != epoch {
					t.Errorf("the lost service was registered again: %+v", l)
				}
			})
		})
	}
}

func TestKeepDeadChangesWithARestartThatNobodyNotices(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		b, a := c.newAgent("m2", "b").serve(0), c.newAgent("m1").serve(0)
		watched := a.watch()
		for _, keep := range []time.Duration{time.Hour, time.Hour, 0, time.Hour, testKeep} {
			b.kill()
			b = b.successor("b").serve(keep)
			sleep(time.Second)
		}
		b.kill()
		sleep(testKeep + 2*testTTL)
		a.wantLists(watched, "b", "b:critical", "")
	})
}

func TestAStoppedMachineIsNotKept(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		b, a := c.newAgent("m2", "b").serve(time.Hour), c.newAgent("m1").serve(0)
		watched := a.watch()
		b.stop()
		sleep(time.Second)
		a.wantLists(watched, "b", "")
	})
}

func TestOperatorsRemoveADeadMachine(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		b, d, a := c.newAgent("m2", "b").serve(time.Hour), c.newAgent("m3", "d").serve(time.Hour), c.newAgent("m1").serve(0)
		put := func(path, body string, status int, want string) {
			t.Helper()
			if w := a.send(t.Context(), "PUT", path, body); w.Code != status {
				t.Fatalf("%s: %d %s", path, w.Code, w.Body)
			}
			a.want(0, "", want)
		}
		put("agent/force-leave/m2", "", http.StatusOK, "d")
		a.want(testTTL, "", "b d")
		b.kill()
		d.kill()
		sleep(2 * testTTL)
		put("agent/force-leave/M2?prune", "", http.StatusOK, "d:critical")
		put("agent/force-leave/m2", "", http.StatusNotFound, "d:critical")
		put("catalog/deregister", `{"Node":"m3"}`, http.StatusOK, "")
	})
}

// The records of four machines, each with three services, are more than the quota of 8.
func TestDeadMachinesUseNoQuota(t *testing.T) {
	inCluster(t, 1, config.Config{Quotas: config.Quotas{Leases: 8}}, func(t *testing.T, c *cluster) {
		for dead := range 4 {
			a := c.newAgent(fmt.Sprint("m", dead), "a", "b", "c").startServing(time.Hour)
			sleep(2 * testTTL)
			for _, id := range []string{"a", "b", "c"} {
				if state := c.state(id + "@" + a.config.Node); state != "alive" {
					t.Fatalf("beside %d dead machines, the service %s has the state %q, want alive", dead, id, state)
				}
			}
			a.flush()
			a.want(0, "", strings.Repeat("a:critical b:critical c:critical ", dead)+"a b c")
			a.kill()
			sleep(testTTL + time.Second)
		}
	})
}

func TestAHoldThatOutlastsKeepDeadLeavesNoLeaseBehind(t *testing.T) {
	rule := config.Protection{Service: catalog.AgentService, Threshold: 0.1, MinPopulation: 2}
	inCluster(t, 1, config.Config{Protection: []config.Protection{rule}}, func(t *testing.T, c *cluster) {
		b, a := c.newAgent("m2", "b", "gone").serve(testKeep), c.newAgent("m1").serve(0)
		heal := b.disconnect()
		sleep(testKeep + 2*testTTL)
		b.put(catalog.ServiceKey("m2", "gone"), nil)
		heal()
		c.awaitState("gone@m2", "", 2*testTTL)
		a.want(testTTL, "", "b")
	})
}
