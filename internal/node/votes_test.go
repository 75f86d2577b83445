package node

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// startWithSpares starts the voters n1, n2 and so on, and then the spares. n1 leads.
func (c *cluster) startWithSpares(voters, spares int) {
	for i := 1; i <= voters+spares; i++ {
		if c.startMachine(i, voters); i >= voters {
			c.awaitReady()
		}
	}
	sleep(2 * time.Second)
	c.must(c.awaitLeader().Transfer(c.t.Context(), "n1"))
}

// awaitVoterCount returns within a millisecond of a node's change to that many voters, which is
// before it sends the change to others.
func (c *cluster) awaitVoterCount(r *runningNode, want int) {
	c.t.Helper()
	testenv.Poller{Interval: time.Millisecond}.Eventually(c.t, 30*time.Second, fmt.Sprint(r.name, " has ", want, " voters"), func() bool {
		return c.countLatestVoters(r) == want
	})
}

func (c *cluster) countLatestVoters(r *runningNode) (voters int) {
	servers, err := r.store.Servers()
	c.must(err)
	for _, s := range servers {
		if s.Voter {
			voters++
		}
	}
	return voters
}

func TestRestartBesideAHungDiskNeedsNoRecovery(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 1)
		n2 := c.nodes["n2"]
		n2.disk.close()
		c.stopTogether(c.nodes["n3"])
		c.isolateNode(n2)
		n2.disk.open()
		c.killNode(n2)
		c.startMachine(3, 3)
		c.expectVoters(20*time.Second, "n1 n3 n4")
		c.grantLease(c.nodes["n3"], "a", time.Hour)
	})
}

func TestLeaderLostWhileAVoteMoves(t *testing.T) {
	for step, counts := range map[string][]int{"promotion": {4}, "demotion": {4, 3}} {
		for _, reached := range []string{"n4", "n2", "n3"} {
			t.Run(step+" reaches only "+reached, func(t *testing.T) {
				runInBubble(t, func(c *cluster) {
					c.startWithSpares(3, 1)
					n1, n3 := c.nodes["n1"], c.nodes["n3"]
					n3.stop()
					for _, count := range counts {
						c.awaitVoterCount(n1, count)
					}
					for name, r := range c.nodes {
						if r != n1 && name != reached {
							c.cutLink(n1, r)
						}
					}
					sleep(100 * time.Millisecond)
					c.killNode(n1)
					c.stopTogether(n3)
					c.startMachine(3, 3)
					c.expectVoters(20*time.Second, "n2 n3 n4")
					c.grantLease(c.nodes["n3"], "a", time.Hour)
				})
			})
		}
	}
}

func TestReturningVoterRegainsItsVote(t *testing.T) {
	for name, meanwhile := range map[string]func(*cluster){
		"same leader":        func(*cluster) {},
		"the stand-in leads": func(c *cluster) { c.must(c.awaitLeader().Transfer(c.t.Context(), "n4")) },
		"all have restarted": func(c *cluster) {
			for _, r := range c.leaderFirst() {
				c.killNode(r)
			}
			for _, i := range []int{1, 3, 4, 5} {
				c.startMachine(i, 3)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startWithSpares(3, 2)
				c.stopTogether(c.nodes["n2"])
				c.expectVoters(time.Second, "n1 n3 n4")
				meanwhile(c)
				c.startMachine(2, 0) // on a new node, that would ask for five voters
				c.expectVoters(10*time.Second, "n1 n2 n3")
			})
		})
	}
}

func TestRollingRestartBesideASpareRestoresTheVotes(t *testing.T) {
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startWithSpares(voters, 1)
				before := c.voterNames()
				for i := 1; i <= voters; i++ {
					c.stopTogether(c.nodes[testNodeID(i)])
					c.startMachine(i, voters)
					c.awaitReady()
				}
				c.expectVoters(5*time.Second, before)
			})
		})
	}
}

func TestSpareWithAHungDiskGetsNoVote(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 1)
		c.nodes["n4"].disk.close()
		c.nodes["n3"].stop()
		c.expectVoters(5*time.Second, "n1 n2 n3")
		c.nodes["n4"].disk.open()
		c.expectVoters(5*time.Second, "n1 n2 n4")
	})
}

func TestRemovalDoesNotRelyOnAHungDisk(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 0)
		c.nodes["n2"].disk.close()
		defer c.nodes["n2"].disk.open()
		if err := c.nodes["n1"].members.RemoveNode(c.t.Context(), "n3"); !errors.Is(err, membership.ErrQuorum) {
			c.t.Errorf("the removal returned %v", err)
		}
		c.grantLease(c.nodes["n3"], "a", time.Hour)
	})
}

func TestSpareVotesBeforeAVoterIsRemoved(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 1)
		c.killNode(c.nodes["n3"])
		c.mustRequest(c.nodes["n1"], "DELETE", "/v1/cluster/nodes/n3", nil, 200)
		c.killNode(c.nodes["n1"])
		c.expectVoters(5*time.Second, "n1 n2 n4")
	})
}

func TestSpareVotesBeforeTheLeaderIsRemoved(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		conditions{roundTrip: 20 * time.Millisecond, sync: 5 * time.Millisecond}.apply(c)
		c.startWithSpares(3, 1)
		n2, began := c.nodes["n2"], time.Now()
		c.mustRequest(n2, "DELETE", "/v1/cluster/nodes/n1", nil, 200)
		if took := time.Since(began); took > 1500*time.Millisecond || !n2.isVoter(c.nodes["n4"].serverID) {
			c.t.Errorf("after %v the voters are %v", took, n2.raftStatus.Load().voters)
		}
		testenv.Eventually(c.t, time.Minute, "n1 to exit", func() bool { return len(c.nodes["n1"].done) > 0 })
		delete(c.nodes, "n1")
	})
}

func TestBrokenSpareDoesNotBlockARemoval(t *testing.T) {
	for spares, want := range map[int]string{1: "n1 n2 n4", 2: "n1 n2 n5"} { // a broken third voter does no harm
		t.Run(want, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startWithSpares(3, spares)
				c.nodes["n4"].disk.close()
				defer c.nodes["n4"].disk.open()
				c.killNode(c.nodes["n3"])
				c.mustRequest(c.nodes["n1"], "DELETE", "/v1/cluster/nodes/n3", nil, 200)
				c.expectVoters(time.Second, want)
			})
		})
	}
}

func TestReplacementIsReadyOnlyWhenTheOldVoterHasLostItsVote(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		conditions{roundTrip: 300 * time.Millisecond}.apply(c)
		c.startWithSpares(3, 0)
		n3 := c.nodes["n3"]
		c.killNode(n3)
		n4 := c.startMachine(4, 3)
		c.awaitReady()
		if voters := n4.raftStatus.Load().voters; slices.Contains(voters, n3.serverID) {
			c.t.Errorf("n4 is ready with the voters %v", voters)
		}
	})
}

func TestRemovalUnderTheWorstConditions(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		conditions{roundTrip: 300 * time.Millisecond, sync: 250 * time.Millisecond, pauses: true, seed: *conditionsSeed}.apply(c)
		c.startWithSpares(3, 0)
		sleep(5 * time.Second)
		c.killNode(c.nodes["n3"])
		c.mustRequest(c.nodes["n1"], "DELETE", "/v1/cluster/nodes/n3", nil, 200)
		c.expectVoters(time.Second, "n1 n2")
	})
}

func TestVoterThatStopsRightAfterACrashPassesItsVoteOn(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 1)
		c.killNode(c.nodes["n2"])
		c.startMachine(2, 3)
		c.awaitReady()
		sleep(500 * time.Millisecond)
		began := time.Now()
		c.stopTogether(c.nodes["n2"])
		if took := time.Since(began); took > 3*time.Second {
			c.t.Errorf("the stop took %v", took)
		}
		c.expectVoters(time.Second, "n1 n3 n4")
	})
}

func TestRemovalDoesNotWaitForTheSilentNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 0)
		c.isolateNode(c.nodes["n3"])
		c.mustRequest(c.nodes["n1"], "DELETE", "/v1/cluster/nodes/n3", nil, 200)
	})
}
