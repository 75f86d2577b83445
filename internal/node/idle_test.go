package node

import (
	"fmt"
	"testing"
	"time"
)

func TestIdleNodesRestAndStayFresh(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.grantLease(c.awaitLeader(), "a", time.Minute)
		sleep(time.Second)
		ticks, last := map[string]int{}, map[string]*raftStatus{}
		for range 1000 {
			sleep(7 * time.Millisecond)
			for name, r := range c.nodes {
				if s := r.raftStatus.Load(); s != last[name] { // each tick stores a new one
					ticks[name], last[name] = ticks[name]+1, s
				}
				if s := r.Status(); !s.StalenessKnown || s.Staleness > 101*time.Millisecond {
					t.Fatalf("%s is %v stale", name, s.Staleness)
				}
			}
		}
		for name, n := range ticks {
			if n > 75 {
				t.Errorf("%s ticked %d times in 7 s", name, n)
			}
		}
	})
}

func TestReadsWithATightMaxStaleWaitForThePulse(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for i := range 60 {
			sleep(17 * time.Millisecond)
			c.mustRequest(c.nodes[testNodeID(1+i%3)], "GET", "/v1/services?max_stale_ms=55", nil, 200)
		}
	})
}

func TestAnIdleLeaderExpiresOnTime(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader := c.awaitLeader()
		for i := range 10 {
			id, began := fmt.Sprint("l", i), time.Now()
			c.grantLease(leader, id, 2*time.Second+time.Duration(i)*11*time.Millisecond)
			if end := c.awaitEnd(leader, id, began, 3*time.Second); end.OverdueMS < 100 || end.OverdueMS > 140 {
				t.Errorf("%s expired %d ms after its TTL", id, end.OverdueMS)
			}
		}
	})
}

func TestRestingNodesFollowATransferAtOnce(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for i := range 6 {
			sleep(11*time.Second + time.Duration(i)*13*time.Millisecond)
			nodes := c.leaderFirst()
			c.must(nodes[0].Transfer(c.t.Context(), nodes[1].name))
			sleep(21 * time.Millisecond)
			if got := nodes[2].Status().Leader; got != nodes[1].name {
				t.Errorf("21 ms after a transfer to %s, %s follows %q", nodes[1].name, nodes[2].name, got)
			}
		}
	})
}
