package node

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// outgrowNonVoter starts three voters and a fourth node, and sends more mail than its capacity.
func (c *cluster) outgrowNonVoter(edge bool) *runningNode {
	c.startThreeNodes()
	small := c.startNodeAt("n4", testHost(4), config.Config{Edge: edge})
	c.awaitReady()
	small.diskSize.Store(smallDiskSize)
	sleep(spaceSeen)
	c.sendLargeMessages(80)
	sleep(spaceSeen)
	if got := c.mustRequest(small, "GET", "/readyz", nil, 503); !strings.Contains(string(got.body), "disk") || !small.isFailing("disk_space") {
		c.t.Errorf("the node says %s and %v", got.body, small.failing.List())
	}
	return small
}

func (c *cluster) sendLargeMessages(count int) {
	for i := range count {
		c.mustRequest(c.nodes[testNodeID(1+i%3)], "POST", "/v1/mailboxes/a/messages", largeMessage, 201)
		sleep(50 * time.Millisecond)
	}
}

func TestAnEdgeWithASmallDiskStepsAside(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		edge := c.outgrowNonVoter(true)
		c.grantLease(edge, "a", time.Hour) // it still works for clients that have no other node
		if got := c.mailBlockers(edge); len(got) > 0 {
			c.t.Errorf("%v block mail", got)
		}
		for range 40 { // the fake disk fills by three times each flush, which must fit into the node's margin
			c.sendLargeMessages(2)
			sleep(time.Second)
		}
		sleep(spaceSeen)
		if free, _, _ := edge.diskSpace(); free == 0 {
			c.t.Error("the edge has filled its disk")
		}
		c.mustRequest(edge, "GET", "/v1/leases/a", nil, 503)
		if got := c.mustRequest(edge, "POST", "/v1/mailboxes/b/messages", largeMessage, 503); strings.Contains(string(got.body), "may or may not") {
			c.t.Errorf("the refusal reads like a timeout: %s", got.body)
		}
		c.restoreBackup(c.awaitLeader(), "", c.takeBackup(c.awaitLeader()))
		edge.diskSize.Store(0)
		c.awaitReady()
		if c.readLease(edge, "a"); edge.isFailing("disk_space") {
			c.t.Error("the edge still reports its disk")
		}
	})
}

func TestAnEdgeOutlastsACompletelyFullDisk(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		edge := c.startNodeAt("n4", testHost(4), config.Config{Edge: true})
		c.awaitReady()
		sleep(time.Second)
		g := c.grantLease(edge, "unwritten", time.Hour)
		edge.diskSize.Store(1)
		edge.diskFull.Store(true)
		c.sendLargeMessages(3)
		c.must(c.awaitLeader().Transfer(c.t.Context(), ""))
		sleep(spaceSeen)
		if got := c.mustRequest(edge, "GET", "/readyz", nil, 503); !strings.Contains(string(got.body), "disk") {
			c.t.Errorf("the edge says %s", got.body)
		}
		c.renewLease(edge, g.ID, g.Epoch, 1) // through the new leader, whose term it cannot store
		c.isolateNode(edge)
		testenv.Eventually(c.t, 5*time.Second, "the edge to give up on the leader", func() bool { return edge.Status().Leader == "" })
		c.reconnectNode(edge)
		edge.diskFull.Store(false)
		edge.diskSize.Store(0)
		c.awaitReady()
	})
}

func TestASpareWithASmallDiskGetsNoVote(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		spare := c.outgrowNonVoter(false)
		c.killNode(c.awaitLeader())
		if sleep(time.Minute); spare.isVoter(spare.serverID) {
			c.t.Fatal("the spare votes")
		}
		spare.diskSize.Store(0)
		if sleep(time.Minute); !spare.isVoter(spare.serverID) {
			c.t.Error("the spare does not vote after its disk was enlarged")
		}
	})
}

func TestVoterDoesNotWaitForASpareThatStandsAside(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.outgrowNonVoter(false)
		began := time.Now()
		if c.stopTogether(c.leaderFirst()[0]); time.Since(began) > retireWithin/2 {
			c.t.Errorf("the stop took %v", time.Since(began))
		}
	})
}

func TestSpareBecomesReadyBesideOneThatStandsAside(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.outgrowNonVoter(false)
		n5 := c.startNodeAt("n5", testHost(5), config.Config{})
		testenv.Eventually(c.t, 70*time.Second, "n5 to be ready", func() bool { return n5.Status().Ready == nil })
	})
}

func TestAnEdgeStaysReadyWhileTheVotersAreAsFull(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.outgrowNonVoter(true)
		c.nodes["n2"].diskSize.Store(smallDiskSize)
		c.awaitReady()
	})
}

func TestAReplacementWithASmallDiskGetsNoVote(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.sendLargeMessages(80)
		c.stopTogether(c.nodes["n3"])
		// A node adds its own files to the free space, which does not shrink here. Even with two snapshots, the sum must be too small.
		small := func() (free, size uint64, err error) { return smallDiskSize / 8, smallDiskSize, nil }
		spare := c.startNodeWith("n4", testHost(4), config.Config{BootstrapExpect: 3}, options{freeSpace: small})
		if sleep(30 * time.Second); spare.isVoter(spare.serverID) {
			c.t.Error("the spare votes")
		}
		c.sendLargeMessages(2)
	})
}
