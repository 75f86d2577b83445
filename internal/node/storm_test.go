package node

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// stormPlan is one storm: a cluster under random faults, with clients that check every
// answer. The seed decides all that is random.
type stormPlan struct {
	seed     uint64
	voters   int
	edges    int
	clients  int
	duration time.Duration
}

func (p stormPlan) String() string {
	return fmt.Sprintf("%d voters, %d edges, seed %d", p.voters, p.edges, p.seed)
}

func (p stormPlan) nodeConfig(i int) config.Config {
	expect := min(p.voters, 3)
	cfg := config.Config{
		BootstrapExpect: expect, Edge: i > p.voters, SnapshotBytes: 32 << 10,
		Join: []string{testHost(1) + ":7702", testHost(2) + ":7702", testHost(3) + ":7702"},
	}
	if p.seed%2 == 0 {
		cfg.Protection = []expiry.Protection{{
			NS: "default", Threshold: 0.2, MinPopulation: 3, MaxHold: maxHold, Window: 5 * time.Second,
		}}
	}
	return cfg
}

// maxHold is how long leases are held in storms with an even seed.
const maxHold = 4 * time.Second

// TestClusterStorm lets clients renew, register and read through crashes, restarts,
// partitions, one-way cuts and transfers, with a snapshot every few seconds. Every
// answer is compared with the promises: what was acknowledged is kept (1), no lease ends
// early (3), watches have no gap (7), no message is lost or comes twice (8), reads are as
// fresh as they say (9), and in the end all replicas are the same (10).
func TestClusterStorm(t *testing.T) {
	plans := []stormPlan{
		{seed: 1, voters: 3, clients: 8, duration: 30 * time.Second},
		{seed: 2, voters: 3, edges: 1, clients: 8, duration: 40 * time.Second},
		{seed: 3, voters: 5, clients: 8, duration: 25 * time.Second},
		{seed: 4, voters: 1, edges: 1, clients: 6, duration: 20 * time.Second},
	}
	for i := range plans {
		plans[i].duration /= time.Duration(testenv.Length(4, 1))
	}
	for _, p := range append(plans, requestedStorms(t)...) {
		t.Run(p.String(), func(t *testing.T) { runInBubble(t, p.runStorm) })
	}
}

// requestedStorms returns the storms for the seeds in the environment, such as
// ROLLCALL_STORM_SEEDS=100-119.
func requestedStorms(t *testing.T) (list []stormPlan) {
	asked := os.Getenv("ROLLCALL_STORM_SEEDS")
	if asked == "" {
		return nil
	}
	var first, last uint64
	if _, err := fmt.Sscanf(asked, "%d-%d", &first, &last); err != nil {
		t.Fatalf("ROLLCALL_STORM_SEEDS=%s: %v", asked, err)
	}
	voters, edges := [...]int{3, 3, 5, 3, 1}, [...]int{1, 0, 0, 2, 1}
	for seed := first; seed <= last; seed++ {
		list = append(list, stormPlan{seed: seed, voters: voters[seed%5], edges: edges[seed%5], clients: 8, duration: 40 * time.Second})
	}
	return list
}

func (p stormPlan) runStorm(c *cluster) {
	var hosts []string
	for i := 1; i <= p.voters+p.edges; i++ {
		c.startNodeAt(testNodeID(i), testHost(i), p.nodeConfig(i))
		hosts = append(hosts, testHost(i))
	}
	c.awaitReady()
	ctx, stop := context.WithCancel(c.t.Context())
	defer stop()
	counts := make([]stormCounts, p.clients+stormOthers)
	var clients sync.WaitGroup
	newWitness := func(i int) *leaseClient {
		return &leaseClient{
			c: c, t: c.t, rnd: rand.New(rand.NewPCG(p.seed, uint64(i))), id: fmt.Sprint("witness-", i),
			hosts: hosts, ttl: time.Duration(1+i%4) * time.Second, counts: &counts[i],
		}
	}
	for i := range p.clients {
		w := newWitness(i)
		clients.Go(func() { w.run(ctx) })
	}
	others := p.otherClients(newWitness)
	for _, o := range others {
		clients.Go(func() { o.run(ctx) })
	}
	faults := p.injectFaults(c)
	stop()
	clients.Wait()
	p.checkAfterwards(c, others)
	var sum stormCounts
	for _, one := range counts {
		sum.add(one)
	}
	c.t.Logf("%+v, %d faults %v", sum, len(faults), faults)
	if sum.sent < 10*mailClients || sum.mailRead < 2*mailClients || sum.pushed < 10 || sum.renewals < 5*p.clients || sum.linearizable < 2*p.clients || sum.local < 2*p.clients {
		c.t.Errorf("too little was done: %+v", sum)
	}
}

// checkAfterwards checks the cluster after a storm: the replicas are the same, the
// clients find what they know, and all leases end.
func (p stormPlan) checkAfterwards(c *cluster, others []stormClient) {
	c.awaitReady()
	c.checkReplicasEqual()
	sleep(5 * time.Second) // messages that were given back are due again
	for _, o := range others {
		o.finish(c)
	}
	sleep(maxHold + 10*time.Second) // no client renews any more, and no TTL is longer than 5 s
	for _, r := range c.nodes {
		r.View(func(state *registry.Replica, _ time.Duration) {
			if state.Leases().Len() > 0 {
				c.t.Errorf("on %s %d leases did not end, %d are held", r.name, state.Leases().Len(), state.Leases().CountHeld())
			}
		})
	}
}

// stormOthers is how many clients a storm has besides those with a lease.
const (
	mailClients = 3
	stormOthers = mailClients + 4
)

// stormClient is a client that works during a storm and makes its last checks in finish.
type stormClient interface {
	run(ctx context.Context)
	finish(c *cluster)
}

// otherClients returns the clients that send messages, watch, or use a session.
func (p stormPlan) otherClients(newWitness func(int) *leaseClient) (list []stormClient) {
	next := func() *leaseClient { return newWitness(p.clients + len(list)) }
	for i := range mailClients {
		list = append(list, newMailClient(next(), i))
	}
	for _, filter := range []string{"ns=default", "service=storm", "id=witness-0"} {
		list = append(list, &watchClient{leaseClient: next(), filter: filter})
	}
	return append(list, &sessionClient{leaseClient: next()})
}

// injectFaults causes one fault after another, and returns their names.
func (p stormPlan) injectFaults(c *cluster) (done []string) {
	rnd := rand.New(rand.NewPCG(p.seed, 1<<32))
	until := time.Now().Add(p.duration)
	for time.Now().Before(until) {
		sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
		one, other := testNodeID(1+rnd.IntN(p.voters+p.edges)), testNodeID(1+rnd.IntN(p.voters+p.edges))
		if rnd.IntN(2) == 0 {
			one = c.awaitLeader().name
		}
		switch rnd.IntN(7) {
		case 0:
			done = append(done, "kill "+one)
			p.restartNodes(c, rnd, one)
		case 1:
			done = append(done, "isolate "+one)
			c.isolateNode(c.nodes[one])
			sleep(time.Duration(rnd.IntN(4000)) * time.Millisecond)
			c.reconnectNode(c.nodes[one])
		case 2:
			if one != other {
				done = append(done, "cut "+one+" → "+other)
				c.peers.CutOneWay(c.nodes[one].host, c.nodes[other].host)
				sleep(time.Duration(rnd.IntN(4000)) * time.Millisecond)
				c.peers.Heal(c.nodes[one].host, c.nodes[other].host)
			}
		case 3:
			done = append(done, "transfer")
			_, _ = c.sendRequest(c.nodes[other], "POST", "/v1/cluster/transfer", nil)
		case 4:
			if one != other {
				done = append(done, "reset "+one+" "+other)
				c.peers.Reset(c.nodes[one].host, c.nodes[other].host)
			}
		case 5:
			if rnd.IntN(3) == 0 {
				done = append(done, "kill all")
				p.restartNodes(c, rnd, c.nodeNames()...)
			}
		case 6:
			if p.voters > 1 {
				done = append(done, "replace the disk of "+one)
				p.replaceDisk(c, one)
			}
		}
	}
	return done
}

func (c *cluster) nodeNames() []string { return slices.Sorted(maps.Keys(c.nodes)) }

// restartNodes kills nodes and starts them again.
func (p stormPlan) restartNodes(c *cluster, rnd *rand.Rand, names ...string) {
	for _, n := range names {
		c.killNode(c.nodes[n])
	}
	sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
	for _, n := range names {
		p.startNode(c, n)
	}
}

// replaceDisk restarts a node with an empty disk, and waits until it has joined the
// cluster again by a snapshot.
func (p stormPlan) replaceDisk(c *cluster, name string) {
	c.killNode(c.nodes[name])
	if err := os.RemoveAll(filepath.Join(c.dir, name)); err != nil {
		c.t.Fatal(err)
	}
	p.startNode(c, name)
	c.awaitReady()
}

func (p stormPlan) startNode(c *cluster, name string) {
	var i int
	if _, err := fmt.Sscanf(name, "n%d", &i); err != nil {
		c.t.Fatal(err)
	}
	c.startNodeAt(name, testHost(i), p.nodeConfig(i))
}

// checkReplicasEqual checks that all replicas have the same digest at the same Check
// command. The leader proposes such commands by itself, too, and one of these may come in
// between: then it tries again.
func (c *cluster) checkReplicasEqual() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	digests, comparable := c.collectDigests(ctx)
	for !comparable {
		digests, comparable = c.collectDigests(ctx)
	}
	if len(digests) != 1 {
		c.t.Errorf("the replicas differ: %v", digests)
	}
}

// collectDigests returns the nodes by the digest of their replica. It returns false if a
// node has the digest of a later Check already.
func (c *cluster) collectDigests(ctx context.Context) (digests map[uint64][]string, comparable bool) {
	c.t.Helper()
	at := c.commitCheck(ctx)
	digests = make(map[uint64][]string)
	for _, r := range c.nodes {
		if err := r.store.AwaitIndex(ctx, at.Index); err != nil {
			c.t.Errorf("%s: %v", r.name, err)
			continue
		}
		index, digest := r.lastCheck()
		if index < at.Index {
			c.t.Errorf("%s noted a check at %d, want %d", r.name, index, at.Index)
		}
		if index > at.Index {
			return nil, false
		}
		digests[digest] = append(digests[digest], r.name)
	}
	return digests, true
}

// commitCheck commits a Check command, at which every replica notes its digest.
func (c *cluster) commitCheck(ctx context.Context) collector.Commit {
	c.t.Helper()
	for {
		_, at, err := c.awaitLeader().collector.Propose(ctx, &registry.Check{})
		if err == nil {
			return at
		}
		if ctx.Err() != nil {
			c.t.Fatalf("no check was committed: %v", err)
		}
	}
}
