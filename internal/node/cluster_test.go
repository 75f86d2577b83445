package node

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/forward"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

func TestThreeNodesKeepALease(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.anyFollower(), "web-1", 2*time.Second)
		for seq := uint64(1); seq <= 10; seq++ {
			for _, r := range c.nodes { // the first heartbeat extends the lease, the others repeat it
				c.renewLease(r, "web-1", g.Epoch, seq)
			}
			sleep(600 * time.Millisecond)
		}
		for _, r := range c.nodes {
			if l := c.readLease(r, "web-1"); l.State != "alive" || l.Seq != 10 || l.Missed != 0 {
				t.Errorf("%s shows %+v", r.name, l)
			}
		}
		sleep(2600 * time.Millisecond)
		for _, r := range c.nodes {
			l := c.readLease(r, "web-1")
			if l.State != "expired" || l.Certificate.LastSeq != 10 || l.Certificate.OverdueMS > 250 {
				t.Errorf("%s shows %+v %+v", r.name, l, l.Certificate)
			}
		}
	})
}

func TestFailoverBuriesNobodyWhoLivesAndForgetsNothing(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		const leases = 30
		epochs := make([]uint64, leases)
		for i := range epochs {
			epochs[i] = c.grantLease(c.anyFollower(), fmt.Sprint("web-", i), 5*time.Second).Epoch
		}
		silent := c.grantLease(c.anyFollower(), "silent", 5*time.Second)
		beat := func(seq uint64) {
			for i, e := range epochs {
				c.renewLease(c.anyFollower(), fmt.Sprint("web-", i), e, seq)
			}
		}
		beat(1)
		c.killNode(c.awaitLeader())
		killed := time.Now()
		beat(2)
		if gap := time.Since(killed); gap > 3*time.Second {
			t.Errorf("first renewals after the failover took %v", gap)
		}
		if again := c.renewLease(c.awaitLeader(), "web-0", epochs[0], 2); !again.Duplicate {
			t.Errorf("the same seq again is not known after the failover: %+v", again)
		}
		for seq := uint64(3); seq < 10; seq++ {
			sleep(1500 * time.Millisecond)
			beat(seq)
		}
		for i := range epochs {
			if l := c.readLease(c.anyFollower(), fmt.Sprint("web-", i)); l.State != "alive" {
				t.Errorf("%s is %s: %+v", l.ID, l.State, l.Certificate)
			}
		}
		if l := c.readLease(c.awaitLeader(), "silent"); l.State != "expired" || l.Epoch != silent.Epoch {
			t.Errorf("the silent one: %+v", l)
		}
	})
}

func TestMinorityAnswersLocallyAndBuriesNobody(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.awaitLeader(), "web-1", time.Second)
		last := c.anyFollower()
		c.mustRequest(last, "GET", fmt.Sprint("/v1/leases/web-1?min_revision=", g.Revision), nil, 200)
		for _, r := range c.nodes {
			if r != last {
				c.killNode(r)
			}
		}
		sleep(5 * time.Second)
		if l := c.readLease(last, "web-1"); l.State != "alive" || !l.Late {
			t.Errorf("the minority shows %+v", l)
		}
		for _, q := range []struct {
			method, path string
			body         any
		}{
			{"POST", "/v1/leases/web-1/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: 1}},
			{"PUT", "/v1/leases/web-2", wire.Registration{}},
			{"GET", "/v1/leases/web-1?consistency=leader", nil},
			{"GET", "/v1/alive?consistency=linearizable", nil},
		} {
			began := time.Now()
			a := c.mustRequest(last, q.method, q.path, q.body, 503)
			var p wire.Problem
			a.decodeInto(t, &p)
			if p.Code != wire.CodeNoLeader || time.Since(began) > 2*time.Second || a.header.Get("Retry-After") == "" {
				t.Errorf("%s %s: %v after %v", q.method, q.path, p.Code, time.Since(began))
			}
		}
	})
}

func TestIsolatedLeaderStopsAndNothingIsLost(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.awaitLeader(), "web-1", 3*time.Second)
		old := c.awaitLeader()
		c.isolateNode(old)
		sleep(time.Second)
		delete(c.nodes, old.name)
		fresh := c.awaitLeader()
		c.nodes[old.name] = old
		for seq := uint64(1); seq <= 5; seq++ {
			c.renewLease(fresh, "web-1", g.Epoch, seq)
			sleep(time.Second)
		}
		c.reconnectNode(old)
		sleep(3 * time.Second / 2)
		got := c.renewLease(old, "web-1", g.Epoch, 6)
		if got.Duplicate || got.Seq != 6 {
			t.Errorf("through the old leader: %+v", got)
		}
	})
}

func TestAllRestartAndEverybodyHasAFreshTTL(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.awaitLeader(), "web-1", 4*time.Second)
		c.renewLease(c.anyFollower(), "web-1", g.Epoch, 1)
		for _, r := range c.nodes {
			c.killNode(r)
		}
		sleep(time.Minute)
		began := time.Now()
		c.startThreeNodes()
		if d := time.Since(began); d > 5*time.Second {
			t.Errorf("the cluster came back after %v", d)
		}
		l := c.readLease(c.awaitLeader(), "web-1")
		if l.State != "alive" || l.Seq != 1 || l.Renewals != 1 {
			t.Errorf("after the restart: %+v", l)
		}
		c.renewLease(c.anyFollower(), "web-1", g.Epoch, 2)
	})
}

func TestANodeMoves(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		moved := c.anyFollower()
		moved.stopAndCheck(t)
		delete(c.nodes, moved.name)
		again := c.startNodeAt(moved.name, "10.0.1.77", config.Config{BootstrapExpect: 3})
		c.awaitReady()
		g := c.grantLease(again, "web-1", 2*time.Second)
		c.killNode(c.leaderOtherThan(again))
		c.renewLease(again, "web-1", g.Epoch, 1)
	})
}

// leaderOtherThan returns a leader that is not this node. If need be it transfers the
// leadership.
func (c *cluster) leaderOtherThan(r *runningNode) *runningNode {
	c.t.Helper()
	for range 20 {
		if l := c.awaitLeader(); l != r {
			return l
		}
		c.mustRequest(r, "POST", "/v1/cluster/transfer", nil, 200)
		sleep(time.Second)
	}
	c.t.Fatal("the leadership does not move")
	return nil
}

func TestADiskIsReplaced(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.grantLease(c.awaitLeader(), "web-1", time.Minute)
		lost := c.anyFollower()
		c.killNode(lost)
		if err := os.RemoveAll(filepath.Join(c.dir, lost.name)); err != nil {
			t.Fatal(err)
		}
		fresh := c.startNodeAt(lost.name, lost.host, config.Config{BootstrapExpect: 3})
		c.awaitReady()
		if fresh.serverID == lost.serverID {
			t.Error("a wiped node came back as the same Raft server")
		}
		if l := c.readLease(fresh, "web-1"); l.State != "alive" {
			t.Errorf("the fresh disk shows %+v", l)
		}
		if n := fresh.countVoters(); n != 3 {
			t.Errorf("%d voters, want 3", n)
		}
	})
}

func TestFiveFreshNodesFoundOneCluster(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		for _, i := range []int{5, 2, 4, 1, 3} {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Join: []string{testHost(4) + ":7702", testHost(2) + ":7702"}})
			sleep(time.Duration(i) * 300 * time.Millisecond)
		}
		c.awaitReady()
		var one wire.Cluster
		for _, r := range c.nodes {
			var got wire.Cluster
			c.mustRequest(r, "GET", "/v1/cluster", nil, 200).decodeInto(t, &got)
			if one.ClusterID == "" {
				one = got
			}
			if got.ClusterID == "" || got.ClusterID != one.ClusterID || len(got.Nodes) != 5 {
				t.Errorf("%s shows %+v", r.name, got)
			}
		}
	})
}

func TestGracefulStopHandsOver(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.awaitLeader(), "web-1", 2*time.Second)
		old := c.awaitLeader()
		began := time.Now()
		old.stopAndCheck(t)
		delete(c.nodes, old.name)
		c.renewLease(c.awaitLeader(), "web-1", g.Epoch, 1)
		if d := time.Since(began); d > 3*time.Second {
			t.Errorf("the hand-over took %v", d)
		}
	})
}

func TestAnEdgeForwardsAndNeverVotes(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		edge := c.startNodeAt("edge", "10.0.0.8", config.Config{BootstrapExpect: 3, Edge: true})
		c.awaitReady()
		g := c.grantLease(edge, "web-1", 5*time.Second)
		c.renewLease(edge, "web-1", g.Epoch, 1)
		if n := edge.countVoters(); n != 3 {
			t.Errorf("%d voters, want 3", n)
		}
	})
}

// askedListener calls a function when its address is read, which happens while its node
// is being opened.
type askedListener struct {
	net.Listener
	asked func()
}

func (l *askedListener) Addr() net.Addr {
	l.asked()
	return l.Listener.Addr()
}

// TestAFollowerThatDialsAnOpeningNode: followers dial a restarted leader as soon as
// its port is open. It must not serve them before all its parts are open.
func TestAFollowerThatDialsAnOpeningNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		first := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Join: []string{}})
		c.awaitReady()
		follower := peer.Identity{Node: "n9", Incarnation: "0123456789abcdef", ClusterID: first.dir.Identity().ClusterID}
		c.killNode(first)

		port, err := peer.Open(peer.Config{
			Network: c.peers.Host(testHost(9)), Addr: testHost(9) + ":7701", Identity: func() peer.Identity { return follower },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()
		listener, err := c.peers.Host(testHost(1)).Listen(testHost(1) + ":7700")
		if err != nil {
			t.Fatal(err)
		}
		dialled := 0
		early := &askedListener{listener, func() {
			dialled++
			stream, err := port.DialStream(c.t.Context(), testHost(1)+":7701", first.serverID)
			if err != nil {
				return
			}
			defer stream.Close()
			forward.NewLink(stream, nil).Send(new(collector.Batch), func([]registry.Result, collector.Commit, error) {})
			ctx, cancel := context.WithTimeout(c.t.Context(), quorumTimeout)
			defer cancel()
			select {
			case <-stream.Done():
			case <-ctx.Done():
			}
		}}
		c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Join: []string{}, HTTPListener: early})
		c.awaitReady()
		if dialled == 0 {
			t.Error("nobody dialled while the node opened")
		}
	})
}

// TestANodeThatDiffersEnds: a node whose replica differs from the majority's stops, be it
// a follower or the leader, and says what to do (promise 10).
func TestANodeThatDiffersEnds(t *testing.T) {
	for what, pick := range map[string]func(*cluster) *runningNode{"follower": (*cluster).anyFollower, "leader": (*cluster).awaitLeader} {
		t.Run(what, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				g := c.grantLease(c.awaitLeader(), "web-1", time.Minute)
				bad := pick(c)
				bad.store.WithWriteLock(func(r *registry.Replica, mono time.Duration) { // has the effect of a flipped bit
					_, wall := r.Now()
					r.Apply(registry.Position{Index: r.Index() + 1, Term: bad.store.Term()}, &registry.Entry{Wall: wall + 1, Advance: 7}, mono)
				})
				select {
				case err := <-bad.done:
					if err == nil || !strings.Contains(err.Error(), "differs from the majority's") || !strings.Contains(err.Error(), bad.cfg.DataDir) {
						c.t.Errorf("it ended with %v", err)
					}
				case <-time.After(3 * checkEvery):
					c.t.Fatal("it goes on")
				}
				delete(c.nodes, bad.name)
				c.renewLease(c.anyFollower(), "web-1", g.Epoch, 1)
				c.checkReplicasEqual()
			})
		})
	}
}
