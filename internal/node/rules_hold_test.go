package node

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry/core"
)

func TestOneNodeHoldsTheRulesLevelUntilItIsRaised(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const latest = core.LatestRules
		c.allowPreviousRules()
		start := func(i, level int, hold bool) {
			if r := c.nodes[testNodeID(i)]; r != nil {
				c.stopTogether(r)
			}
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, HoldRules: hold, Network: olderNetwork{c.peers.Host(testHost(i)), level}})
		}
		check := func(level uint32, held *wire.RulesHeld) {
			t.Helper()
			sleep(checkEvery + 5*time.Second)
			var got wire.Cluster
			c.mustRequest(c.anyFollower(), "GET", wire.PathCluster, nil, 200).decodeInto(c.t, &got)
			if got.RulesLevel != level || !reflect.DeepEqual(got.RulesHeld, held) {
				c.t.Fatalf("level %d, held %+v; want %d, %+v", got.RulesLevel, got.RulesHeld, level, held)
			}
		}
		for i := 1; i <= 3; i++ {
			start(i, latest-1, false)
		}
		c.awaitReady()
		start(3, latest, true)
		c.awaitReady()
		if a := c.mustRequest(c.nodes["n3"], "POST", wire.PathRaiseRules, nil, 400); !strings.Contains(string(a.body), "older or unknown version") {
			c.t.Errorf("the refusal: %s", a.body)
		}
		start(1, latest, false)
		start(2, latest, false)
		held := &wire.RulesHeld{LatestLevel: latest, By: []string{"n3"}}
		check(latest-1, held)
		for _, to := range []string{"n3", "n2"} {
			c.mustRequest(c.awaitLeader(), "POST", wire.PathTransfer+"?to="+to, nil, 200)
			check(latest-1, held)
		}

		c.stopTogether(c.leaderFirst()...)
		start(1, latest, false)
		start(2, latest, false)
		check(latest-1, nil) // n3 is unreachable
		start(3, latest, true)
		check(latest-1, held)

		for range 2 {
			c.mustRequest(c.anyFollower(), "POST", wire.PathRaiseRules, nil, 200)
		}
		check(latest, nil)
	})
}

// A leader whose state.db lacks the first entries must not take its cluster for a new one.
func TestAHoldOutlastsAReplayOfTheWholeLog(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const latest = core.LatestRules
		c.allowPreviousRules()
		start := func(level int) {
			for i := 1; i <= 3; i++ {
				c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, HoldRules: true, Network: olderNetwork{c.peers.Host(testHost(i)), level}})
			}
		}
		start(latest - 1)
		unflushed := make(map[string][]byte) // by path
		for name := range c.nodes {
			path := filepath.Join(c.dir, name, "state.db")
			data, err := os.ReadFile(path)
			c.must(err)
			unflushed[path] = data
		}
		c.awaitReady()
		for _, r := range c.leaderFirst() {
			c.killNode(r)
		}
		for path, data := range unflushed {
			c.must(os.WriteFile(path, data, 0o600))
		}
		start(latest)
		c.awaitReady()
		if got := c.awaitLeader().store.Rules(); got != latest-1 {
			c.t.Errorf("level %d", got)
		}
	})
}

func TestNewClusterIgnoresAHold(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.allowPreviousRules()
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, HoldRules: true})
		if c.awaitReady(); r.store.Rules() != core.LatestRules {
			c.t.Errorf("level %d", r.store.Rules())
		}
	})
}
