package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
)

// requestWithoutRetries sends writes and reads to the nodes until finish. Each must succeed.
func (c *cluster) requestWithoutRetries(nodes ...*runningNode) (finish func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for _, r := range nodes {
		g := c.grantLease(r, fmt.Sprint("holder-", r.name, "-", r.Applied()), time.Hour)
		for i, request := range []string{
			"POST /v1/leases/job-" + r.name + "/ping?ttl=1h",
			"POST /v1/leases/other-" + r.name + "/ping?ttl=1h",
			"POST /v1/leases/" + g.ID + "/heartbeat",
			"GET /v1/alive?consistency=leader",
			"GET /v1/alive?consistency=linearizable",
			"GET /v1/alive?max_stale_ms=2000",
			"GET /v1/cluster",
		} {
			method, path, _ := strings.Cut(request, " ")
			clients.Go(func() {
				for seq := uint64(1); ctx.Err() == nil; seq++ {
					var body any
					if strings.HasSuffix(path, "heartbeat") {
						body = wire.Heartbeat{Epoch: g.Epoch, Seq: seq}
					}
					if a, err := c.sendRequest(r, method, path, body); err != nil || a.status >= 300 {
						c.t.Errorf("%s on %s: %d %s %v", request, r.name, a.status, a.body, err)
						return
					}
					sleep(time.Duration(1+7*i) * time.Millisecond)
				}
			})
		}
	}
	return func() { cancel(); clients.Wait() }
}

func (c *cluster) nodesExcept(left *runningNode) (nodes []*runningNode) {
	for _, name := range c.nodeNames() {
		if r := c.nodes[name]; r != left {
			nodes = append(nodes, r)
		}
	}
	return nodes
}

func TestPlannedLeaderChangeFailsNoRequest(t *testing.T) {
	const ms = time.Millisecond
	for _, world := range testenv.Sample(3, []conditions{{roundTrip: 100 * ms, sync: 5 * ms}, {roundTrip: 2 * ms, sync: 5 * ms}, {roundTrip: 2 * ms, sync: 100 * ms}}) {
		t.Run(world.String(), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				world.apply(c)
				c.startThreeNodes()
				edge := c.startNodeAt("n4", testHost(4), config.Config{Edge: true})
				c.awaitReady()
				finish := c.requestWithoutRetries(c.nodesExcept(nil)...)
				for range testenv.Length(2, 4) {
					old := c.awaitLeader()
					sleep(world.roundTrip*15 + 200*ms)
					if a, err := c.sendRequest(edge, "POST", wire.PathTransfer, nil); err != nil || a.status != 200 || old.store.IsLeader() {
						c.t.Errorf("transfer from %s: %d %s %v", old.name, a.status, a.body, err)
					}
				}
				finish()

				leader := c.awaitLeader()
				defer c.requestWithoutRetries(c.nodesExcept(leader)...)()
				sleep(world.roundTrip*15 + 200*ms)
				leader.stopAndCheck(c.t)
				sleep(300 * ms)
			})
		})
	}
}

func TestTransferToABrokenVoterFailsNoRequest(t *testing.T) {
	for name, breakNode := range map[string]func(*cluster, *runningNode){
		"crashed":   (*cluster).killNode,
		"cut off":   (*cluster).isolateNode,
		"hung disk": func(_ *cluster, r *runningNode) { r.disk.close() },
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				leader, target := c.awaitLeader(), c.anyFollower()
				c.delayWrites(20 * time.Millisecond)
				finish := c.requestWithoutRetries(c.nodesExcept(target)...)
				defer finish()
				breakNode(c, target)
				a := c.mustRequest(leader, "POST", wire.PathTransfer+"?to="+target.name, nil, 503)
				if want := fmt.Sprintf("%s remains the leader: %s ", leader.name, target.name); !strings.Contains(string(a.body), want) {
					c.t.Errorf("got %s, want %q", a.body, want)
				}
				finish()
				if seconds := c.expiryMetric(leader, "suspended_seconds_total"); seconds > 0 {
					c.t.Errorf("expiry was suspended for %v s", seconds)
				}

				c.reconnectNode(target)
				target.disk.open()
				if c.nodes[target.name] == nil {
					c.startNodeAt(target.name, target.host, config.Config{BootstrapExpect: 3})
				}
				sleep(3 * time.Second)
				c.mustRequest(leader, "POST", wire.PathTransfer+"?to="+target.name, nil, 200)
			})
		})
	}
}

func TestLeaderWithAHungDiskHandsOver(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 0)
		sleep(4 * time.Second)
		old := c.awaitLeader()
		old.disk.close()
		began := time.Now()
		c.mustRequest(c.anyFollower(), "POST", wire.PathTransfer, nil, 200)
		if c.leaderOtherThan(old); time.Since(began) > 1500*time.Millisecond {
			c.t.Errorf("the transfer took %v", time.Since(began))
		}
	})
}

func TestTransferFailsIfAnotherNodeIsElected(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 1)
		sleep(4 * time.Second)
		c.isolateNode(c.nodes["n1"])
		sleep(200 * time.Millisecond)
		if a := c.mustRequest(c.nodes["n2"], "POST", wire.PathTransfer+"?to=n4", nil, 503); !strings.Contains(string(a.body), "instead of n4") {
			c.t.Errorf("got %s", a.body)
		}
	})
}

func TestFailedTransferDoesNotSetClusterTimeBack(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 0)
		n1 := c.nodes["n1"]
		clusterNow := func() (ms uint64) {
			n1.store.View(func(r *registry.Replica, mono time.Duration) { ms = r.ClusterNow(mono) })
			return ms
		}
		c.grantLease(n1, "a", time.Hour)
		sleep(4 * time.Second)
		c.killNode(c.nodes["n3"])
		before, began := clusterNow(), time.Now()
		c.mustRequest(n1, "POST", wire.PathTransfer+"?to=n3", nil, 503)
		if lost := time.Since(began).Milliseconds() - int64(clusterNow()-before); lost > 20 {
			c.t.Errorf("cluster time has lost %d ms", lost)
		}
	})
}
