package node

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/history"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var (
	allConditions  = flag.Bool("conditions", false, "run every cell of TestConditions instead of a few")
	conditionsSeed = flag.Uint64("conditions-seed", 1, "decides when the nodes of TestConditions pause, and what its clients send")
	quietFor       = flag.Duration("quiet", time.Minute, "how long TestConditions runs without faults")
)

// recoverWithin is how soon after the loss of a leader another one must serve, in any conditions.
const recoverWithin = 15 * time.Second

// TestConditions runs clusters with default settings across regions, on slow disks and under a CPU
// quota. make conditions runs the whole matrix.
func TestConditions(t *testing.T) {
	events := []struct {
		name     string
		machines int
		do       func(*trial)
	}{
		{"killed", 3, func(r *trial) { r.loseLeader(r.crashNode) }},
		{"stopped", 3, func(r *trial) { r.loseLeader(r.stopNode) }},
		{"silent", 3, func(r *trial) { r.loseLeader(r.freezeNode) }},
		{"restart", 3, (*trial).restartAll},
		{"replacement", 6, (*trial).replaceAll},
		{"quiet", 3, (*trial).stayQuiet},
	}
	for i, in := range conditionsMatrix() {
		for j, event := range events {
			worst := in.roundTrip == 300*time.Millisecond && in.sync == 250*time.Millisecond && in.pauses
			if sample := worst && j == 0 || i == j*4 && j%2 == 1 && !testing.Short(); !sample && !*allConditions {
				continue
			}
			t.Run(in.String()+"/"+event.name, func(t *testing.T) {
				t.Parallel()
				runTrial(t, in, event.machines, event.do)
			})
		}
	}
}

func conditionsMatrix() (all []conditions) {
	for _, roundTrip := range []time.Duration{0, 80, 160, 300} {
		for _, sync := range []time.Duration{0, 100, 250} {
			for _, pauses := range []bool{false, true} {
				all = append(all, conditions{roundTrip * time.Millisecond, sync * time.Millisecond, pauses, *conditionsSeed})
			}
		}
	}
	return all
}

// trial is a cluster whose clients check the promises while something happens to it.
type trial struct {
	*cluster
	hosts   []string        // of all nodes that the trial may start
	ttls    []time.Duration // of the holders; 0 is the default
	shared  *sharedClients
	sdks    []*clientsdk.Client
	holders []*clientsdk.Lease
	epochs  []uint64 // of the holders at the beginning

	mu    sync.Mutex
	acked []string // ids of the leases that the writer has registered
}

func runTrial(t *testing.T, in conditions, machines int, event func(*trial)) {
	runTrialFrom(t, in.seed, machines, func(r *trial) {
		in.apply(r.cluster)
		r.startThreeNodes()
		testenv.Eventually(r.t, time.Minute, "three voters", func() bool { return r.awaitLeader().countVoters() == 3 })
	}, event)
}

// runTrialFrom runs a trial on the nodes that bootstrap starts.
func runTrialFrom(t *testing.T, seed uint64, machines int, bootstrap, event func(*trial)) {
	var shared *sharedClients
	runInBubble(t, func(c *cluster) {
		c.client.Timeout = 5 * time.Second
		c.maxAttempts = history.MaxAttempts
		r := &trial{cluster: c, ttls: make([]time.Duration, 3)}
		for i := 1; i <= machines; i++ {
			r.hosts = append(r.hosts, testHost(i))
		}
		bootstrap(r)

		ctx, stop := context.WithCancel(c.t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		defer r.startHolders(ctx)()
		shared = newSharedClients(c, r.hosts)
		r.shared = shared
		shared.speedUp()
		time.AfterFunc(2*time.Minute, shared.slowDown) // long histories take long to check
		clients.Go(func() { shared.runClient(ctx, 0, rand.New(rand.NewPCG(seed, 0))) })
		clients.Go(func() { shared.runClient(ctx, 1, rand.New(rand.NewPCG(seed, 1))) })
		clients.Go(func() { r.writeAndRead(ctx, rand.New(rand.NewPCG(seed, 2))) })
		sleep(5 * time.Second)

		event(r)

		c.awaitReady()
		r.checkExpiry()
		r.checkLock(ctx)
		r.checkHolders()
		stop()
		clients.Wait()
		r.checkAcknowledged()
		c.checkReplicasEqual()
	})
	if shared != nil {
		if err := shared.history.Check(t.TempDir(), decideWithin); err != nil {
			t.Error(err)
		}
	}
}

// awaitService returns how long it took until a leader of a later term served.
func (c *cluster) awaitService(after uint64, limit time.Duration) time.Duration {
	c.t.Helper()
	return testenv.Eventually(c.t, limit, "a new leader", func() bool {
		for _, r := range c.nodes {
			if r.terms.Serving() > after {
				return true
			}
		}
		return false
	})
}

// crashNode ends a node as kill -9 does: its connections close, and its ports refuse new ones.
// Like stopNode and freezeNode, it returns a function that brings the node back.
func (c *cluster) crashNode(r *runningNode) (undo func()) {
	_ = r.port.Close()
	r.stopWithError(errKilled)
	return c.forgetNode(r)
}

func (c *cluster) stopNode(r *runningNode) (undo func()) {
	r.stop()
	return c.forgetNode(r)
}

func (c *cluster) forgetNode(r *runningNode) (restart func()) {
	delete(c.nodes, r.name)
	return func() {
		r.stopAndCheck(c.t)
		c.startNodeAt(r.name, r.host, config.Config{BootstrapExpect: 3})
	}
}

// freezeNode makes a node fall silent, for other nodes and for clients.
func (c *cluster) freezeNode(r *runningNode) (undo func()) {
	c.isolateNode(r)
	c.peers.Cut(r.host, clientHost)
	r.tick.close()
	return func() {
		r.tick.open()
		c.peers.Heal(r.host, clientHost)
		c.reconnectNode(r)
	}
}

func (r *trial) loseLeader(lose func(*runningNode) (undo func())) {
	old := r.awaitLeader()
	term := old.store.Term()
	undo := lose(old)
	r.t.Logf("a leader serves after %v", r.awaitService(term, recoverWithin))
	sleep(15 * time.Second) // longer than a TTL
	undo()
}

func (r *trial) restartAll() {
	term := r.awaitLeader().store.Term()
	var restarts []func()
	for _, name := range r.nodeNames() {
		restarts = append(restarts, r.crashNode(r.nodes[name]))
	}
	sleep(3 * time.Second)
	for _, restart := range restarts {
		restart()
	}
	r.t.Logf("a leader serves after %v", r.awaitService(term, recoverWithin))
}

// replaceAll does what a scaling group does: it starts a machine with a new name, waits until that is
// ready, and stops an old one.
func (r *trial) replaceAll() {
	var join []string
	for _, host := range r.hosts {
		join = append(join, host+":7702")
	}
	for i := 1; i <= 3; i++ {
		r.startNodeAt(testNodeID(i+3), testHost(i+3), config.Config{BootstrapExpect: 3, Join: join})
		r.awaitReady()
		old := r.nodes[testNodeID(i)]
		led := old.terms.Serving()
		r.stopNode(old)
		r.t.Logf("a leader serves after %v", r.awaitService(led, recoverWithin))
		old.stopAndCheck(r.t)
	}
	testenv.Eventually(r.t, time.Minute, "the new machines to be the voters", func() bool {
		l := r.awaitLeader()
		for _, n := range r.nodes {
			if !l.isVoter(n.serverID) {
				return false
			}
		}
		return l.countVoters() == 3
	})
}

func (r *trial) stayQuiet() {
	term := r.awaitLeader().store.Term()
	sleep(*quietFor)
	for _, n := range r.nodes {
		if got := n.store.Term(); got != term {
			r.t.Errorf("%s saw %d elections in %v without faults", n.name, got-term, *quietFor)
		}
	}
}

// startHolders registers leases that SDK clients with default settings renew.
func (r *trial) startHolders(ctx context.Context) (closeAll func()) {
	for i, ttl := range r.ttls {
		sdk, err := clientsdk.New(clientsdk.Config{Transport: r.client.Transport, Endpoints: r.hosts, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			r.t.Fatal(err)
		}
		r.sdks = append(r.sdks, sdk)
		r.holders = append(r.holders, sdk.Start(ctx, clientsdk.Registration{ID: fmt.Sprint("holder-", i), TTL: ttl}))
	}
	for _, h := range r.holders {
		for began := time.Now(); !h.Valid() && time.Since(began) < time.Minute; {
			sleep(100 * time.Millisecond)
		}
		r.epochs = append(r.epochs, h.Epoch())
	}
	return func() {
		for _, sdk := range r.sdks {
			sdk.Close()
		}
	}
}

func (r *trial) checkHolders() {
	for i, h := range r.holders {
		if l := r.readCurrent(r.awaitLeader(), h.ID()); l.State != "alive" || l.Epoch != r.epochs[i] {
			r.t.Errorf("%s was renewed all the time, but is %s with epoch %d instead of %d: %s", h.ID(), l.State, l.Epoch, r.epochs[i],
				r.retry(r.awaitLeader(), "GET", "/v1/leases/"+h.ID()+"/history", nil).body)
		}
	}
}

// checkLock lets all SDK clients hold a lock for a second, one after the other.
func (r *trial) checkLock(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var holding atomic.Int32
	var contenders sync.WaitGroup
	for _, sdk := range r.sdks {
		contenders.Go(func() {
			lock, err := sdk.Acquire(ctx, "job")
			if err != nil {
				r.t.Errorf("acquire the lock: %v", err)
				return
			}
			if holding.Add(1) > 1 {
				r.t.Error("the lock has two holders")
			}
			select {
			case <-lock.Context().Done():
				r.t.Errorf("a holder lost the lock: %v", context.Cause(lock.Context()))
			case <-time.After(time.Second):
			}
			holding.Add(-1)
			_ = lock.Release(ctx) // or it expires
		})
	}
	contenders.Wait()
}

// checkExpiry makes sure that the holders have not survived because expiry is suspended.
func (r *trial) checkExpiry() {
	r.retry(r.awaitLeader(), "PUT", "/v1/leases/silent", wire.Registration{})
	testenv.Eventually(r.t, 25*time.Second, "a silent lease to expire", func() bool {
		sleep(time.Second)
		return r.readCurrent(r.awaitLeader(), "silent").State == "expired"
	})
}

// writeAndRead registers leases, and reads each from another node as soon as it is acknowledged.
func (r *trial) writeAndRead(ctx context.Context, rnd *rand.Rand) {
	began := time.Now()
	for i := 0; ctx.Err() == nil; i++ {
		sleep(100*time.Millisecond + time.Since(began)/100)
		id := fmt.Sprint("kept-", i)
		a, err := r.sendRequestTo(r.hosts[rnd.IntN(len(r.hosts))], "PUT", "/v1/leases/"+id, wire.Registration{TTLMS: wire.MaxTTL.Milliseconds()})
		if err != nil || a.status != http.StatusCreated {
			continue
		}
		acked := time.Now()
		r.mu.Lock()
		r.acked = append(r.acked, id)
		r.mu.Unlock()
		for _, level := range []string{"local", "leader"} {
			age := time.Since(acked)
			a, err := r.sendRequestTo(r.hosts[rnd.IntN(len(r.hosts))], "GET", "/v1/leases/"+id+"?consistency="+level, nil)
			if err != nil || a.status != http.StatusNotFound {
				continue
			}
			stale, _ := strconv.ParseInt(a.header.Get(wire.HeaderStaleness), 10, 64)
			if level == "leader" || stale < age.Milliseconds() {
				r.t.Errorf("a %s read misses %s, acknowledged %v before it, and reports %d ms of staleness", level, id, age, stale)
			}
		}
	}
}

// checkAcknowledged reads from every node with each consistency that needs the leader.
func (r *trial) checkAcknowledged() {
	if len(r.acked) == 0 {
		r.t.Error("no registration was acknowledged")
	}
	for _, n := range r.nodes {
		for _, level := range []string{"leader", "linearizable"} {
			var page wire.AlivePage
			r.retry(n, "GET", "/v1/alive?prefix=kept-&limit=1000&consistency="+level, nil).decodeInto(r.t, &page)
			alive := make(map[string]bool)
			for _, l := range page.Alive {
				alive[l.ID] = true
			}
			for _, id := range r.acked {
				if !alive[id] {
					r.t.Errorf("%s was acknowledged, but a %s read on %s misses it", id, level, n.name)
				}
			}
		}
	}
}

func (r *trial) readCurrent(n *runningNode, id string) (l wire.Lease) {
	r.retry(n, "GET", "/v1/leases/"+id+"?consistency=leader", nil).decodeInto(r.t, &l)
	return l
}

// retry sends a request up to three times, as the SDK would.
func (r *trial) retry(n *runningNode, method, path string, body any) (a answer) {
	r.t.Helper()
	var err error
	for range 3 {
		if a, err = r.sendRequest(n, method, path, body); err == nil && a.status/100 == 2 {
			return a
		}
	}
	r.t.Fatalf("%s %s on %s: %d %s %v", method, path, n.name, a.status, a.body, err)
	return a
}
