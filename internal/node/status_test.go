package node

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestClusterHasTheStalenessOfEachNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader, away := c.awaitLeader(), c.anyFollower()
		check := func(asked, of *runningNode, low, high int64) {
			c.t.Helper()
			var view wire.Cluster
			c.mustRequest(asked, "GET", wire.PathCluster, nil, 200).decodeInto(c.t, &view)
			got := int64(-1)
			for _, n := range view.Nodes {
				if n.ID == of.ID() {
					got = *n.StalenessMS
				}
			}
			if got < low || got > high {
				c.t.Errorf("%s says that %s is %d ms stale, want %d to %d", asked.ID(), of.ID(), got, low, high)
			}
		}
		sleep(5 * time.Second)
		check(away, leader, 0, 1000)
		check(leader, away, 0, 1000)
		c.isolateNode(away)
		sleep(10 * time.Second)
		check(leader, away, 10_000, 11_000)
		check(away, away, 10_000, 12_000)
		check(away, leader, wire.Unknown, wire.Unknown)
	})
}
