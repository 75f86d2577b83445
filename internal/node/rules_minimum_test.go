package node

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry/core"
)

const belowMinRules = core.MinServingRules - 1

// startBelowMinRules starts three voters that stand for a release which knows only belowMinRules.
// They hold the level, and have the lease "old".
func (c *cluster) startBelowMinRules() {
	c.minRules = belowMinRules
	for i := 1; i <= 3; i++ {
		c.startNodeAt(testNodeID(i), testHost(i), config.Config{
			BootstrapExpect: 3,
			HoldRules:       true,
			Network:         olderNetwork{c.peers.Host(testHost(i)), belowMinRules},
		})
	}
	c.awaitReady()
	c.grantLease(c.awaitLeader(), "old", time.Hour)
}

func TestOlderDataIsRaisedDespiteAHoldAndAnAbsentMember(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startBelowMinRules()
		c.stopTogether(c.leaderFirst()...)

		c.minRules = core.MinServingRules
		alone := c.startNodeAt("n1", testHost(1), config.Config{HoldRules: true})
		sleep(time.Minute)
		c.mustRequest(alone, "GET", "/v1/leases/old", nil, 503)

		c.startNodeAt("n2", testHost(2), config.Config{HoldRules: true})
		c.awaitReady()
		for _, r := range c.nodes {
			if got := r.store.Rules(); got != core.MinServingRules {
				c.t.Errorf("%s is ready at level %d, want %d", r.name, got, core.MinServingRules)
			}
			c.mustRequest(r, "GET", "/v1/leases/old", nil, 200)
		}
	})
}

func TestNodeServesNobodyUntilAHeldLevelIsRaised(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startBelowMinRules()
		c.stopTogether(c.leaderFirst()...)
		for i := 1; i <= 3; i++ { // a release that knows the minimum, but also serves below it
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{HoldRules: true})
		}
		c.awaitReady()
		leader, replaced := c.awaitLeader(), c.anyFollower()
		held := c.grantLease(leader, "held", time.Hour)

		c.stopTogether(replaced)
		c.minRules = core.MinServingRules
		logger, logged := c.logToFile()
		upgraded := c.startNodeAt(replaced.name, replaced.host, config.Config{HoldRules: true, Logger: logger})
		sleep(30 * time.Second)

		const cure = "rollcall cluster raise-rules"
		if got := logged(); strings.Count(got, cure) != 1 {
			c.t.Errorf("got the log\n%s\nwant %q once", got, cure)
		}
		if got := c.mustRequest(upgraded, "GET", "/readyz", nil, 503).body; !strings.Contains(string(got), cure) {
			c.t.Errorf("/readyz: got %s, want %q", got, cure)
		}
		c.mustRequest(upgraded, "GET", "/v1/leases/old", nil, 503)
		c.mustRequest(upgraded, "GET", "/v1/leases/old?consistency=leader", nil, 503)
		if got := c.mustRequest(upgraded, "PUT", "/v1/leases/refused", nil, 503).body; !strings.Contains(string(got), cure) {
			c.t.Errorf("a grant: got %s, want %q", got, cure)
		}
		c.mustRequest(upgraded, "POST", "/v1/leases/held/heartbeat", wire.Heartbeat{Epoch: held.Epoch, Seq: 1}, 503)
		c.mustRequest(upgraded, "GET", wire.PathCluster, nil, 200)

		c.mustRequest(upgraded, "POST", wire.PathRaiseRules, nil, 200)
		c.awaitReady()
		c.grantLease(upgraded, "new", time.Hour)
		c.mustRequest(upgraded, "GET", "/v1/leases/old", nil, 200)
		c.mustRequest(upgraded, "GET", "/v1/leases/refused", nil, 404)
	})
}

func TestNodeLeavesAClusterOfATooOldVersionAlone(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startBelowMinRules()
		leader, replaced := c.awaitLeader(), c.anyFollower()

		c.stopTogether(replaced)
		c.minRules = core.MinServingRules
		logger, logged := c.logToFile()
		upgraded := c.startNodeAt(replaced.name, replaced.host, config.Config{Logger: logger})
		sleep(30 * time.Second)

		if got, want := logged(), "too old for a rolling upgrade"; !strings.Contains(got, want) {
			c.t.Errorf("got the log\n%s\nwant %q", got, want)
		}
		if got, want := c.mustRequest(upgraded, "GET", "/readyz", nil, 503).body, "stop all nodes"; !strings.Contains(string(got), want) {
			c.t.Errorf("/readyz: got %s, want %q", got, want)
		}
		if got := upgraded.dir.Rules(); got != belowMinRules {
			c.t.Errorf("its directory has level %d, want %d, which the old version can open", got, belowMinRules)
		}
		c.grantLease(leader, "new", time.Hour)
	})
}
