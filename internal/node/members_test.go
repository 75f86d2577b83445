package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// startMachine starts node i as a scaling group does: with the settings of all others.
func (c *cluster) startMachine(i, expect int) *runningNode {
	var join []string
	for j := 1; j <= 6; j++ {
		join = append(join, testHost(j)+":7702")
	}
	return c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: expect, Join: join})
}

// stopTogether sends SIGTERM to all of the nodes, and waits until they have ended.
func (c *cluster) stopTogether(nodes ...*runningNode) {
	for _, r := range nodes {
		r.stop()
	}
	for _, r := range nodes {
		r.stopAndCheck(c.t)
		delete(c.nodes, r.name)
	}
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) voterNames() string {
	var names []string
	for _, id := range c.awaitLeader().raftStatus.Load().voters {
		names = append(names, peer.NodeOf(id))
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func (c *cluster) expectVoters(after time.Duration, want string) {
	c.t.Helper()
	sleep(after)
	if got := c.voterNames(); got != want {
		c.t.Fatalf("the voters are %s, want %s", got, want)
	}
}

// leaderFirst returns the running nodes.
func (c *cluster) leaderFirst() []*runningNode {
	nodes := []*runningNode{c.awaitLeader()}
	for _, r := range c.nodes {
		if r != nodes[0] {
			nodes = append(nodes, r)
		}
	}
	return nodes
}

// The group waits for nothing but /readyz of the new machine.
func TestScalingGroupReplacesMachinesOneByOne(t *testing.T) {
	for name, end := range map[string]func(*cluster, *runningNode){
		"stopped": func(c *cluster, r *runningNode) { c.stopTogether(r) },
		"killed":  (*cluster).killNode,
	} {
		for _, expect := range []int{0, 3} {
			t.Run(fmt.Sprint(name, "/expect=", expect), func(t *testing.T) {
				runInBubble(t, func(c *cluster) {
					c.startThreeNodes()
					lease := c.grantLease(c.awaitLeader(), "a", time.Hour)
					for i, old := range c.leaderFirst() {
						c.startMachine(4+i, expect)
						ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
						c.must(c.nodes[testNodeID(4+i)].Ready(ctx))
						cancel()
						if expect == 0 {
							sleep(3 * time.Second) // two nodes that join at the same time ask for five voters
						}
						end(c, old)
					}
					c.expectVoters(20*time.Second, "n4 n5 n6")
					c.renewLease(c.nodes["n6"], "a", lease.Epoch, 1)
					c.mustRequest(c.nodes["n6"], "DELETE", "/v1/cluster/nodes/n1", nil, 200)
				})
			})
		}
	}
}

func TestScalingGroupReplacesAllMachinesAtOnce(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		old := c.leaderFirst()
		lease := c.grantLease(old[0], "a", time.Hour)
		for i := 4; i <= 6; i++ {
			c.startMachine(i, 3)
		}
		c.awaitReady()
		c.expectVoters(time.Minute, "n1 n2 n3")
		c.stopTogether(old...)
		c.expectVoters(time.Second, "n4 n5 n6")
		c.renewLease(c.nodes["n6"], "a", lease.Epoch, 1)
	})
}

func TestRollingRestartMovesNoVote(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.startNodeAt("n4", testHost(4), config.Config{Edge: true})
		c.awaitReady()
		for i := 1; i <= 3; i++ {
			began := time.Now()
			c.stopTogether(c.nodes[testNodeID(i)])
			if took := time.Since(began); took > 3*time.Second {
				t.Errorf("the stop took %v", took)
			}
			c.expectVoters(20*time.Second, "n1 n2 n3")
			c.startNode(i, 3)
			c.awaitReady()
		}
	})
}

func TestClusterGrowsOnPurpose(t *testing.T) {
	for _, expect := range []int{0, 5} {
		runInBubble(t, func(c *cluster) {
			c.startThreeNodes()
			c.stopTogether(c.nodes["n3"])
			c.startMachine(4, expect)
			sleep(time.Second)
			c.startMachine(5, expect)
			c.awaitReady()
			c.expectVoters(time.Second, "n1 n2 n3 n4 n5")
		})
	}
}

func TestClusterGrowsWhenTwoSparesStay(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		for i := 1; i <= 5; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, GrowAfter: time.Minute})
			if i >= 3 {
				c.awaitReady()
			}
		}
		c.expectVoters(45*time.Second, "n1 n2 n3")
		c.must(c.awaitLeader().Transfer(c.t.Context(), "")) // the wait does not start over
		c.expectVoters(20*time.Second, "n1 n2 n3 n4 n5")
	})
}

func TestNodeWithoutTheStateGetsNoVote(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.stopTogether(c.nodes["n3"])
		c.grantLease(c.awaitLeader(), "a", time.Hour)
		n4 := c.startMachine(4, 3)
		n4.writeDelay.Store(int64(1900 * time.Millisecond))
		for !n4.isFounded() {
			c.expectVoters(10*time.Millisecond, "n1 n2 n3")
		}
		n4.writeDelay.Store(0)
		c.expectVoters(10*time.Second, "n1 n2 n4")
	})
}

func TestRemovedNodeStaysOut(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.killNode(c.nodes["n3"])
		c.mustRequest(c.awaitLeader(), "DELETE", "/v1/cluster/nodes/n3", nil, 200)
		expectRefused := func(when string) {
			t.Helper()
			r := c.startNode(3, 3)
			select {
			case err := <-r.done:
				if delete(c.nodes, r.name); !errors.Is(err, membership.ErrRemoved) {
					t.Fatalf("%s: %v", when, err)
				}
			case <-time.After(time.Minute):
				t.Fatalf("%s: it still runs, and the voters are %s", when, c.voterNames())
			}
		}
		c.must(c.awaitLeader().Transfer(c.t.Context(), ""))
		expectRefused("after a change of leader")

		c.stopTogether(c.leaderFirst()...)
		c.startNode(1, 3)
		c.startNode(2, 3)
		expectRefused("after a restart of all")

		c.must(os.RemoveAll(filepath.Join(c.dir, "n3")))
		c.startNode(3, 3)
		c.awaitReady()
		c.expectVoters(time.Second, "n1 n2 n3")
	})
}

func TestVotesMoveUnderTheWorstConditions(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		conditions{roundTrip: 300 * time.Millisecond, sync: 250 * time.Millisecond, pauses: true, seed: *conditionsSeed}.apply(c)
		c.startThreeNodes()
		for i := 4; i <= 6; i++ {
			c.startMachine(i, 3)
		}
		c.awaitReady()
		term := c.awaitLeader().store.Term()
		c.expectVoters(20*time.Second, "n1 n2 n3")
		old := c.awaitLeader()
		if old.store.Term() != term {
			c.t.Error("the leader has changed, though all disks are equally slow")
		}
		c.killNode(old)
		testenv.Eventually(c.t, 30*time.Second, "a spare to replace the leader", func() bool {
			l := c.awaitLeader()
			return !l.isVoter(old.serverID) && l.countVoters() == 3
		})
		var rest []*runningNode
		for i := 1; i <= 3; i++ {
			if r := c.nodes[testNodeID(i)]; r != nil {
				rest = append(rest, r)
			}
		}
		c.stopTogether(rest...)
		testenv.Eventually(c.t, 30*time.Second, "the last votes to move", func() bool { return c.voterNames() == "n4 n5 n6" })
	})
}
