package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

// startWithSlowLeader starts three voters, of which the leader has a multiplier of 10.
func (c *cluster) startWithSlowLeader(followers float64) *runningNode {
	c.startVoters(3, func(host string) config.Config {
		if host == testHost(1) {
			return config.Config{TimeoutMultiplier: 10}
		}
		return config.Config{TimeoutMultiplier: followers}
	})
	if err := c.awaitLeader().Transfer(c.t.Context(), "n1"); err != nil {
		c.t.Fatal(err)
	}
	sleep(time.Second)
	return c.nodes["n1"]
}

func TestLeaderReadsAreFreshWithUnequalMultipliers(t *testing.T) {
	for _, followers := range []float64{0.5, 1, 10} {
		t.Run(fmt.Sprint(followers), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				old := c.startWithSlowLeader(followers)
				c.isolateNode(old)
				if followers == 10 { // they return with a lower one
					for _, r := range []*runningNode{c.nodes["n2"], c.nodes["n3"]} {
						c.crashNode(r)
						<-r.done
						c.startNodeAt(r.name, r.host, config.Config{TimeoutMultiplier: 0.5})
					}
				}
				c.grantLease(c.awaitSuccessor(old), "new", time.Minute)
				c.mustRequest(old, "GET", "/v1/leases/new?consistency=leader", nil, 503)
			})
		})
	}
}

func TestLeaderReadsCommitNoBarrier(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startVoters(3, nil)
		leader := c.awaitLeader()
		sleep(3 * time.Second)

		for _, r := range c.nodes {
			before := leader.Applied()
			for range 5 {
				c.mustRequest(r, "GET", "/v1/services?consistency=leader", nil, 200)
			}
			if entries := leader.Applied() - before; entries >= 5 {
				c.t.Errorf("five reads on %s took %d entries, want fewer", r.name, entries)
			}
		}
	})
}

func TestAReplacedLeaderDoesNotVouchForItsFollowers(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		old, edge := c.startWithSlowLeader(0.5), c.startNodeAt("n4", testHost(4), config.Config{Edge: true})
		c.awaitReady()
		c.isolateNode(old)
		c.isolateNode(edge)
		c.healLink(old, edge)
		c.grantLease(c.awaitSuccessor(old), "new", time.Minute)
		sleep(time.Second)
		c.mustRequest(edge, "GET", "/v1/leases/new?max_stale_ms=1000", nil, 503)
	})
}

func (c *cluster) awaitSuccessor(old *runningNode) *runningNode {
	delete(c.nodes, old.name)
	defer func() { c.nodes[old.name] = old }()
	return c.awaitLeader()
}

func TestLeaderReadsOfAnIdleClusterCostOneBarrier(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader := c.awaitLeader()
		barriers := 0
		for range 300 {
			sleep(470 * time.Millisecond)
			before := leader.Applied()
			c.mustRequest(leader, "GET", "/v1/services?consistency=leader", nil, 200)
			barriers += int(leader.Applied() - before)
		}
		if barriers > 2 { // one read may coincide with a Check
			t.Errorf("300 reads took %d entries", barriers)
		}
	})
}
