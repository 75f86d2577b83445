package node

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/config"
)

// leaseHolders are clients that renew their leases all the time. None of the leases may
// end while operators change the cluster.
type leaseHolders struct {
	c    *cluster
	stop chan struct{}
	work sync.WaitGroup

	ending sync.Once

	mu    sync.Mutex
	hosts []string // nodes that the clients may use
	beats int
}

func (c *cluster) startLeaseHolders(n int, ttl time.Duration) *leaseHolders {
	c.t.Helper()
	w := &leaseHolders{c: c, stop: make(chan struct{})}
	w.useAllNodes()
	for i := range n {
		id := fmt.Sprint("live-", i)
		g := c.grantLease(c.awaitLeader(), id, ttl)
		w.work.Go(func() { w.renewLease(id, g.Epoch, i, ttl) })
	}
	return w
}

// useAllNodes lets the clients use all nodes that run now.
func (w *leaseHolders) useAllNodes() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts = w.hosts[:0]
	for _, r := range w.c.nodes {
		w.hosts = append(w.hosts, r.host)
	}
	slices.Sort(w.hosts)
}

// avoidNode keeps the clients from using a node that is about to stop.
func (w *leaseHolders) avoidNode(r *runningNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts = slices.DeleteFunc(w.hosts, func(h string) bool { return h == r.host })
}

func (w *leaseHolders) hostAt(i int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hosts[i%len(w.hosts)]
}

// renewLease renews one lease every quarter of its TTL. After a failure it uses another
// node.
func (w *leaseHolders) renewLease(id string, epoch uint64, at int, ttl time.Duration) {
	for seq := uint64(1); ; {
		a, err := w.c.sendRequestTo(w.hostAt(at), "POST", "/v1/leases/"+id+"/heartbeat", wire.Heartbeat{Epoch: epoch, Seq: seq})
		wait := ttl / 4
		switch {
		case err == nil && a.status == 200:
			seq++
			w.countBeat()
		case err == nil && a.status != 503:
			w.c.t.Errorf("%s: %d %s", id, a.status, a.body)
			return
		default:
			at++
			wait = 50 * time.Millisecond
		}
		select {
		case <-w.stop:
			return
		case <-time.After(wait):
		}
	}
}

func (w *leaseHolders) countBeat() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.beats++
}

// stopAndCheck stops the clients and checks that they have sent enough renewals.
func (w *leaseHolders) stopAndCheck() {
	w.c.t.Helper()
	w.ending.Do(func() { close(w.stop) })
	w.work.Wait()
	if w.beats < 50 {
		w.c.t.Errorf("%d renewals", w.beats)
	}
}

// awaitVoters waits until the cluster has n voters and all nodes are ready.
func (c *cluster) awaitVoters(n int) {
	c.t.Helper()
	for range 1200 {
		if c.awaitLeader().countVoters() == n {
			c.awaitReady()
			return
		}
		sleep(50 * time.Millisecond)
	}
	c.t.Fatalf("%d voters, want %d", c.awaitLeader().countVoters(), n)
}

// removeNode removes a node from the cluster, and waits until it has ended by itself.
func (c *cluster) removeNode(r, via *runningNode) {
	c.t.Helper()
	c.mustRequest(via, "DELETE", "/v1/cluster/nodes/"+r.name, nil, 200)
	select {
	case err := <-r.done:
		if err == nil {
			c.t.Errorf("%s ended without a word", r.name)
		}
	case <-time.After(time.Minute):
		c.t.Fatalf("%s was removed and runs on", r.name)
	}
	delete(c.nodes, r.name)
}

// TestGrowsAndShrinksUnderLiveClients: from 1 to 3 and 5 voters, an edge beside
// them, and down again, the leader removed too.
func TestGrowsAndShrinksUnderLiveClients(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startFirstNode()
		c.awaitReady()
		w := c.startLeaseHolders(8, 2*time.Second)
		defer w.stopAndCheck()
		for i := 2; i <= 4; i += 2 { // two at a time: an even number does not vote
			c.startNode(i, 0)
			sleep(3 * time.Second)
			c.startNode(i+1, 0)
			c.awaitVoters(i + 1)
			w.useAllNodes()
			sleep(3 * time.Second)
		}
		c.startNodeAt("edge", "10.0.0.8", config.Config{BootstrapExpect: 1, Edge: true})
		c.awaitVoters(5)
		w.useAllNodes()
		sleep(3 * time.Second)
		edge := c.nodes["edge"]
		w.avoidNode(edge)
		c.removeNode(edge, c.awaitLeader())
		for n := 4; n >= 1; n-- {
			gone := c.anyFollower()
			if n%2 == 1 {
				gone = c.awaitLeader()
			}
			w.avoidNode(gone)
			via := c.awaitLeader()
			if via == gone {
				via = c.anyFollower()
			}
			c.removeNode(gone, via)
			sleep(3 * time.Second)
		}
		if n := c.awaitLeader().countVoters(); n != 1 || len(c.nodes) != 1 {
			t.Errorf("%d voters, %d nodes", n, len(c.nodes))
		}
	})
}

// TestAllAddressesChange: one node after the other under live clients, then all
// at once.
func TestAllAddressesChange(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		w := c.startLeaseHolders(8, 3*time.Second)
		defer w.stopAndCheck()
		for i := 1; i <= 3; i++ {
			old := c.nodes[testNodeID(i)]
			w.avoidNode(old)
			old.stopAndCheck(t)
			delete(c.nodes, old.name)
			c.startNodeAt(old.name, fmt.Sprint("10.0.1.", i), config.Config{BootstrapExpect: 3, Join: newHomes(1)})
			c.awaitVoters(3)
			w.useAllNodes()
			sleep(3 * time.Second)
		}
		w.stopAndCheck()
		c.awaitSameRevision()
		for _, r := range c.nodes {
			c.killNode(r)
		}
		for i := 1; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), fmt.Sprint("10.0.2.", i), config.Config{BootstrapExpect: 3, Join: newHomes(2)})
		}
		c.awaitVoters(3)
		c.awaitSameRevision()
		c.grantLease(c.awaitLeader(), "after", time.Minute)
		var view wire.Cluster
		c.mustRequest(c.anyFollower(), "GET", wire.PathCluster, nil, 200).decodeInto(t, &view)
		for _, n := range view.Nodes {
			if n.HTTPAddr[:7] != "10.0.2." || n.RaftAddr[:7] != "10.0.2." {
				t.Errorf("%+v", n)
			}
		}
	})
}

// newHomes returns the gossip addresses of three nodes in another network, and for
// network 1 also their first addresses.
func newHomes(network int) (join []string) {
	for i := 1; i <= 3; i++ {
		join = append(join, fmt.Sprintf("10.0.%d.%d:7702", network, i))
		if network == 1 {
			join = append(join, testHost(i)+":7702")
		}
	}
	return join
}

func TestRemovalRightAfterAnotherVoterStoppedIsRefused(t *testing.T) {
	for name, stop := range map[string]func(*cluster, *runningNode){
		"killed": (*cluster).killNode,
		"stopped": func(c *cluster, r *runningNode) {
			r.stopAndCheck(c.t)
			delete(c.nodes, r.name)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				stop(c, c.anyFollower())
				c.mustRequest(c.awaitLeader(), "DELETE", "/v1/cluster/nodes/"+c.anyFollower().name, nil, 400)
				c.grantLease(c.awaitLeader(), "a", time.Minute)
			})
		})
	}
}

// TestWhoIsRemovedAnswersFirst: a client may well ask the node that is to go.
func TestWhoIsRemovedAnswersFirst(t *testing.T) {
	for _, leads := range []bool{false, true} {
		runInBubble(t, func(c *cluster) {
			c.startThreeNodes()
			gone := c.awaitLeader()
			if !leads {
				gone = c.anyFollower()
			}
			if a, err := c.sendRequest(gone, "DELETE", "/v1/cluster/nodes/"+gone.name, nil); err != nil || a.status != 200 {
				t.Errorf("it leads: %v; answered %d %s, %v", leads, a.status, a.body, err)
			}
			if err := <-gone.done; !errors.Is(err, membership.ErrRemoved) {
				t.Errorf("it ended with %v", err)
			}
			delete(c.nodes, gone.name)
		})
	}
}
