package node

import (
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
)

// absences make a follower miss what happens during a function. It applies that late.
var absences = map[string]func(c *cluster, r *runningNode, during func()){
	"restart": func(c *cluster, r *runningNode, during func()) {
		r.stopAndCheck(c.t)
		during()
		c.startNodeAt(r.name, r.host, config.Config{BootstrapExpect: 3})
	},
	"partition": func(c *cluster, r *runningNode, during func()) {
		c.isolateNode(r)
		during()
		c.reconnectNode(r)
	},
}

func TestALateRenewalDoesNotWaitAtAFollowerThatWasAway(t *testing.T) {
	for name, absence := range absences {
		for _, busy := range []bool{false, true} {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				leader, via := c.awaitLeader(), c.anyFollower()
				g, began := wire.Grant{}, time.Time{}
				absence(c, via, func() {
					g, began = c.grantLease(leader, "a", 10*time.Second), time.Now()
					sleep(6 * time.Second)
				})
				c.awaitReady()
				if via = c.nodes[via.name]; busy {
					c.grantLease(via, "b", time.Hour)
				}

				sleep(time.Until(began.Add(9900 * time.Millisecond)))
				if got, took := c.renewInBackground(via, g, 1); got.WaitedMS > 0 || took > 10*time.Millisecond {
					t.Errorf("after a %s, a renewal in the last 100 ms of its lease took %v", name, took)
				}
				sleep(3 * time.Second)
				if got, _ := c.renewInBackground(via, g, 2); got.WaitedMS == 0 {
					t.Errorf("after a %s, routine renewals no longer wait", name)
				}
			})
		}
	}
}

func TestAFollowerThatWasAwayRecordsTheRightTime(t *testing.T) {
	for name, absence := range absences {
		runInBubble(t, func(c *cluster) {
			c.startThreeNodes()
			sleep(19 * time.Second) // the leader raises the rules level to that of jobs, and its next entry is due
			leader, via := c.awaitLeader(), c.anyFollower()
			absence(c, via, func() {
				c.grantLease(leader, "a", time.Hour)
				sleep(8 * time.Second)
			})
			c.awaitReady()

			began := time.Now()
			c.mustRequest(c.nodes[via.name], "POST", "/v1/jobs/backup/runs", nil, 200)
			var j wire.Job
			c.mustRequest(leader, "GET", "/v1/jobs/backup", nil, 200).decodeInto(t, &j)
			if early := began.Sub(j.LastRun.EndedAt.Time()); early.Abs() > time.Second {
				t.Errorf("after a %s, the end of a run is recorded %v early", name, early)
			}
		})
	}
}

func TestALeaderThatIsElectedAgainIsFresh(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		first, other := c.awaitLeader(), c.anyFollower()
		for range testenv.Length(2, 5) {
			sleep(time.Second)
			c.must(first.Transfer(c.t.Context(), other.name))
			sleep(time.Minute + 10*time.Millisecond)
			term := first.store.Term()
			var transfer sync.WaitGroup
			transfer.Go(func() { c.must(other.Transfer(c.t.Context(), first.name)) })
			for first.terms.Serving() <= term {
				sleep(time.Millisecond)
			}

			if s := first.Status(); s.Staleness > time.Second {
				t.Errorf("the leader reports a staleness of %v", s.Staleness)
			}
			if stale := first.serverStaleness(other.serverID); stale > 1000 && stale != wire.Unknown {
				t.Errorf("the leader reports a staleness of %d ms for a follower", stale)
			}
			transfer.Wait()
		}
	})
}

// A change of the configuration is an entry of the log, but tells the registry nothing about the time.
func TestAPromotionDoesNotHideALateClock(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.startNode(4, 3)
		sleep(19 * time.Second)
		leader, via := c.awaitLeader(), c.nodes["n3"]
		if via == leader {
			via = c.nodes["n2"]
		}
		absences["restart"](c, via, func() {
			c.grantLease(leader, "a", time.Hour)
			sleep(6 * time.Second)
		})
		c.awaitReady()

		via = c.nodes[via.name]
		for range 200 {
			var late time.Duration
			via.View(func(r *registry.Replica, mono time.Duration) { late = time.Since(time.UnixMilli(r.WallNow(mono))) })
			if lag := via.pulses.ClockLag(); late > time.Second && lag < late {
				t.Fatalf("the replica's time is %v late, but its lag is %v", late, lag)
			}
			sleep(50 * time.Millisecond)
		}
		if !via.raftStatus.Load().voter {
			t.Error("the node has not regained its vote")
		}
	})
}
