package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const testQuorumWait = 40 * time.Second

// startWaitingNodes starts the nodes with these numbers, which wait for the quorum when they stop.
func (c *cluster) startWaitingNodes(numbers ...int) (nodes []*runningNode) {
	for _, i := range numbers {
		cfg := config.Config{BootstrapExpect: 3, GrowAfter: time.Second, QuorumWait: testQuorumWait}
		nodes = append(nodes, c.startNodeAt(testNodeID(i), testHost(i), cfg))
	}
	return nodes
}

// wantEnded lets the time pass, and checks how many of the nodes have ended by then.
func (c *cluster) wantEnded(after time.Duration, want int, nodes ...*runningNode) {
	c.t.Helper()
	sleep(after)

	got := 0
	for _, r := range nodes {
		got += len(r.done)
	}
	if got != want {
		c.t.Fatalf("got %d ended nodes after %v, want %d", got, after, want)
	}
}

func TestStoppingVoterServesUntilAnotherIsBack(t *testing.T) {
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leads ", leads), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startWaitingNodes(1, 2, 3)
				c.awaitVoters(3)
				down := c.anyFollower()
				c.killNode(down)
				needed := c.anyFollower()
				if leads {
					needed = c.awaitLeader()
				}

				needed.stop()
				c.wantEnded(testQuorumWait/2, 0, needed)
				c.grantLease(needed, "meanwhile", time.Minute)

				c.startNodeAt(down.name, down.host, config.Config{BootstrapExpect: 3})
				c.wantEnded(10*time.Second, 1, needed)
				c.grantLease(c.nodes[down.name], "afterwards", time.Minute)
			})
		})
	}
}

func TestVotersThatStopTogetherLeaveAQuorum(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		nodes := c.startWaitingNodes(1, 2, 3, 4, 5)
		c.awaitVoters(5)

		for _, r := range nodes[1:] {
			r.stop()
		}
		c.wantEnded(15*time.Second, 2, nodes...)
		c.grantLease(nodes[0], "meanwhile", time.Minute)

		nodes[0].stop()
		c.wantEnded(8*time.Second, 5, nodes...)
	})
}

func TestEdgeNeitherWaitsNorReplacesAVoter(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		nodes := c.startWaitingNodes(1, 2, 3)
		edge := c.startNodeAt(testNodeID(4), testHost(4), config.Config{Edge: true, QuorumWait: testQuorumWait})
		c.awaitVoters(3)
		c.killNode(nodes[0])

		nodes[2].stop()
		c.wantEnded(15*time.Second, 0, nodes[2])
		edge.stop()
		c.wantEnded(2*time.Second, 1, edge)

		c.wantEnded(testQuorumWait-10*time.Second, 1, nodes[2]) // the wait has a limit
	})
}

func TestVoterDoesNotWaitInVain(t *testing.T) {
	for name, test := range map[string]struct {
		down, stopped int
		within        time.Duration
	}{
		"the others suffice":    {stopped: 1, within: 2 * time.Second},
		"all stop":              {stopped: 3, within: 8 * time.Second},
		"all running ones stop": {down: 1, stopped: 2, within: 8 * time.Second},
		"the quorum is lost":    {down: 2, stopped: 1, within: 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				nodes := c.startWaitingNodes(1, 2, 3)
				c.awaitVoters(3)
				for _, r := range nodes[:test.down] {
					c.killNode(r)
				}

				stopped := nodes[3-test.stopped:]
				for _, r := range stopped {
					r.stop()
				}
				c.wantEnded(test.within, test.stopped, stopped...)
			})
		})
	}
}

func TestSoleVoterStopsAtOnce(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNodeAt(testNodeID(1), testHost(1), config.Config{BootstrapExpect: 1, QuorumWait: testQuorumWait})
		c.awaitReady()

		r.stop()
		c.wantEnded(time.Second, 1, r)
	})
}

// TestRolloutAfterScalingDownWaitsForTheVotes does what Argo CD does to go from five replicas to three.
func TestRolloutAfterScalingDownWaitsForTheVotes(t *testing.T) {
	if !testenv.Full() {
		t.Skip("it takes seconds: set FULL=1")
	}

	runInBubble(t, func(c *cluster) {
		var nodes []*runningNode
		for i := 1; i <= 5; i++ {
			cfg := config.Config{BootstrapExpect: 3, GrowAfter: time.Second, QuorumWait: 15 * time.Minute} // as in the chart
			nodes = append(nodes, c.startNodeAt(testNodeID(i), testHost(i), cfg))
		}
		c.awaitVoters(5)

		nodes[4].stopAndCheck(t)
		nodes[3].stopAndCheck(t)
		nodes[2].stop()
		c.wantEnded(9*time.Minute, 0, nodes[2])
		c.grantLease(nodes[0], "meanwhile", time.Minute)

		c.wantEnded(2*time.Minute, 1, nodes[2])
		c.grantLease(nodes[0], "afterwards", time.Minute)
	})
}
