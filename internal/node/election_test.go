package node

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// startVoters starts a cluster, and waits until all nodes vote.
func (c *cluster) startVoters(n int, configOf func(host string) config.Config) {
	for i := 1; i <= n; i++ {
		cfg := config.Config{}
		if configOf != nil {
			cfg = configOf(testHost(i))
		}
		cfg.BootstrapExpect = n
		c.startNodeAt(testNodeID(i), testHost(i), cfg)
	}
	c.awaitReady()
	sleep(time.Second)
}

func (r *runningNode) isFailing(task string) bool {
	return slices.ContainsFunc(r.failing.List(), func(f failing.Failure) bool { return f.Name == task })
}

// The leader is lost at different times between two renewals of the lock.
func TestFailoverOnAQuietNetwork(t *testing.T) {
	for _, loss := range []struct {
		name   string
		lose   func(*cluster, *runningNode) func()
		within time.Duration
	}{
		{"crash", (*cluster).crashNode, 400 * time.Millisecond},
		{"silence", (*cluster).freezeNode, 1500 * time.Millisecond},
	} {
		for i, at := range testenv.Sample(3, []time.Duration{0, 1000, 2000, 2700, 3000, 3300}) {
			voters := 3 + i%2*2
			t.Run(fmt.Sprintf("%s of %d after %d ms", loss.name, voters, at), func(t *testing.T) {
				runInBubble(t, func(c *cluster) {
					conditions{roundTrip: time.Millisecond, sync: time.Millisecond}.apply(c)
					c.startVoters(voters, nil)
					sdk := c.dialAllNodes(c.client.Transport.RoundTrip)
					defer sdk.Close()
					lock, err := sdk.Acquire(c.t.Context(), "job")
					if err != nil {
						c.t.Fatal(err)
					}
					sleep(at * time.Millisecond)
					old, other := c.awaitLeader(), c.anyFollower()
					term, began := old.store.Term(), time.Now()
					undo := loss.lose(c, old)
					for {
						if a, err := c.sendRequest(other, "PUT", "/v1/leases/x", wire.Registration{}); err == nil && a.status/100 == 2 {
							break
						}
					}
					if took := time.Since(began); took > loss.within || other.store.Term() != term+1 {
						c.t.Errorf("a write succeeded after %v and %d elections", took, other.store.Term()-term)
					}
					sleep(15 * time.Second)
					if err := context.Cause(lock.Context()); err != nil {
						c.t.Errorf("the holder lost its lock: %v", err)
					}
					undo()
				})
			})
		}
	}
}

func TestAFollowerCannotUnseatTheLeader(t *testing.T) {
	for name, disturb := range map[string]func(c *cluster, leader, follower *runningNode) (undo func()){
		"crashed": func(c *cluster, _, f *runningNode) func() { return c.crashNode(f) },
		"frozen":  func(c *cluster, _, f *runningNode) func() { return c.freezeNode(f) },
		"cut off from the leader": func(c *cluster, l, f *runningNode) func() {
			c.cutLink(l, f)
			return func() { c.healLink(l, f) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startVoters(3, nil)
				leader := c.awaitLeader()
				term := leader.store.Term()
				for _, away := range []time.Duration{300, 1100, 2500, 9000} {
					undo := disturb(c, leader, c.anyFollower())
					sleep(away * time.Millisecond)
					undo()
					sleep(time.Second)
					c.awaitReady()
				}
				if leader.terms.Serving() != term {
					c.t.Errorf("the term went from %d to %d", term, leader.store.Term())
				}
			})
		})
	}
}

// The hub is the only node that reaches a majority, and its id is the last that others would back.
func TestTheOnlyConnectedVoterIsElected(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startVoters(5, nil)
		old, hub := c.awaitLeader(), c.nodes["n5"]
		c.isolateNode(old)
		for _, a := range c.nodes {
			for _, b := range c.nodes {
				if a != b && a != hub && b != hub {
					c.cutLink(a, b)
				}
			}
		}
		c.awaitService(old.store.Term(), recoverWithin)
	})
}

func TestTimeoutsBackOffWhileLeadersPause(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startVoters(3, nil)
		first := c.awaitLeader().store.Term()
		pauseLeader := func(d time.Duration) (replaced bool) {
			leader := c.awaitLeader()
			term, undo := leader.store.Term(), c.freezeNode(leader)
			sleep(d)
			undo()
			sleep(time.Second)
			return c.awaitLeader().store.Term() != term
		}
		for range 4 {
			pauseLeader(1300 * time.Millisecond)
		}
		if elections := c.awaitLeader().store.Term() - first; elections > 3 {
			c.t.Errorf("%d elections for four pauses", elections)
		}
		for range 8 {
			pauseLeader(2500 * time.Millisecond)
		}
		if !c.anyFollower().isFailing("elections") {
			c.t.Error("the node does not report the elections")
		}
		sleep(15 * time.Second)
		if c.anyFollower().isFailing("elections") || !pauseLeader(1300*time.Millisecond) {
			c.t.Error("the backoff outlasts a stable leader")
		}
	})
}

// closablePort is a network on which the connections to one host can be made to fail, while those
// that the host opens still work.
type closablePort struct {
	peer.Network
	closed *atomic.Value // the host
}

type closableConn struct {
	net.Conn
	broken func() bool
}

func (p closablePort) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	broken := func() bool { return p.closed.Load() == host }
	if broken() {
		return nil, syscall.ECONNREFUSED
	}
	conn, err := p.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return closableConn{conn, broken}, nil
}

func (c closableConn) Write(b []byte) (int, error) {
	if c.broken() {
		return 0, syscall.ECONNRESET
	}
	return c.Conn.Write(b)
}

func TestAnUnreachableLeaderExpiresNoLease(t *testing.T) {
	for _, oneDown := range []bool{false, true} {
		t.Run(fmt.Sprint("one voter down: ", oneDown), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				var closed atomic.Value
				c.startVoters(3, func(host string) config.Config {
					return config.Config{Network: closablePort{c.peers.Host(host), &closed}}
				})
				leader := c.awaitLeader()
				if oneDown {
					c.killNode(c.anyFollower())
				}
				follower := c.anyFollower()
				g := c.grantLease(follower, "web", time.Second)
				var seq atomic.Uint64
				ctx, stop := context.WithCancel(c.t.Context())
				defer stop()
				go func() {
					for ; ctx.Err() == nil; sleep(time.Second / 3) {
						beat := wire.Heartbeat{Epoch: g.Epoch, Seq: seq.Add(1)}
						go func() { _, _ = c.sendRequest(follower, "POST", "/v1/leases/web/heartbeat", beat) }()
					}
				}()
				sleep(2 * time.Second)
				closed.Store(leader.host)
				sleep(4 * time.Second)
				if handedOver := leader.terms.Serving() == 0; handedOver == oneDown {
					c.t.Errorf("handed over: %t", handedOver)
				}
				sleep(20 * time.Second)
				if oneDown && (!leader.isFailing("leader_unreachable") || !follower.isFailing("leader_link")) {
					c.t.Errorf("the nodes report %v and %v", leader.failing.List(), follower.failing.List())
				}
				closed.Store("")
				sleep(7 * time.Second)
				if l := c.readLease(follower, "web"); l.State != "alive" {
					c.t.Errorf("the lease is %s", l.State)
				}
				if failures := append(leader.failing.List(), follower.failing.List()...); len(failures) > 0 {
					c.t.Errorf("still reported: %v", failures)
				}
				stop()
				sleep(3 * time.Second)
				if l := c.readLease(follower, "web"); l.State != "expired" {
					c.t.Errorf("expiry has not resumed: the lease is %s", l.State)
				}
			})
		})
	}
}

func TestANodeWithoutALeaderNamesTheVotersThatItCannotReach(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startVoters(3, nil)
		restart2, restart3 := c.crashNode(c.nodes["n2"]), c.crashNode(c.nodes["n3"])
		sleep(10 * time.Second)
		var named []string
		for _, f := range c.nodes["n1"].failing.List() {
			if f.Name == "pre_vote" {
				named = append(named, f.Subject)
			}
		}
		if !slices.Equal(named, []string{"n2", "n3"}) {
			c.t.Errorf("n1 reports %v", c.nodes["n1"].failing.List())
		}
		restart2()
		c.awaitReady()
		if c.nodes["n1"].isFailing("pre_vote") {
			c.t.Error("n1 still reports that it has no leader")
		}
		restart3()
	})
}

// The others would back a former leader that cannot store its own vote, and wait for it.
func TestLeaderWithAFullDiskLeavesTheElectionToOthers(t *testing.T) {
	for range 5 {
		runInBubble(t, func(c *cluster) {
			c.startWithSpares(3, 0)
			old := c.nodes["n1"]
			old.diskNearlyFull.Store(true)
			sleep(6 * time.Second)
			old.diskFull.Store(true)
			for old.store.IsLeader() { // Raft steps down when it cannot append a configuration
				_ = old.store.AddVoter(old.serverID, old.raftAddr)
			}
			began := time.Now()
			if c.leaderOtherThan(old); time.Since(began) > 1500*time.Millisecond {
				c.t.Errorf("the election took %v", time.Since(began))
			}
			c.killNode(old)
		})
	}
}
