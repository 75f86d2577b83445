package node

import (
	"fmt"
	"testing"
	"time"
)

func TestSteadyHeartbeatsSpareTheSlowerFollower(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		nodes := c.leaderFirst()
		leader, fast, slow := nodes[0], nodes[1], nodes[2]
		fast.writeDelay.Store(int64(100 * time.Microsecond))
		slow.writeDelay.Store(int64(200 * time.Microsecond))
		g, seq := c.grantLease(leader, "a", time.Hour), uint64(0)
		renew := func(times int) (took time.Duration) {
			for range times {
				sleep(time.Millisecond)
				began := time.Now()
				seq++
				c.renewLease(leader, "a", g.Epoch, seq)
				took += time.Since(began)
			}
			return took
		}
		syncs := func() float64 { return c.scrape(slow)[`store_disk_seconds_count{operation="log append"}`] }
		before := syncs()
		usual := renew(200)
		if n := syncs() - before; n < 10 || n > 70 {
			t.Errorf("the slower follower synced %v times for 200 entries", n)
		}
		for _, request := range []func(){
			func() { c.mustRequest(slow, "GET", "/v1/leases/a?consistency=leader", nil, 200) },
			func() { c.mustRequest(slow, "GET", "/v1/leases/a?consistency=linearizable", nil, 200) },
			func() { c.grantLease(slow, fmt.Sprint("b", seq), time.Hour) },
		} {
			renew(20)
			began := time.Now()
			request()
			if took := time.Since(began); took > 2*time.Millisecond {
				t.Errorf("after heartbeat %d a request to the slower follower took %v", seq, took)
			}
		}
		renew(20)
		c.killNode(fast)
		if took := renew(200); took > 2*usual+45*time.Millisecond {
			t.Errorf("200 heartbeats took %v without the faster follower, and %v with it", took, usual)
		}
	})
}
