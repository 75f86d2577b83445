package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// TestALeaderThatNobodyReachesGivesWay: the leader can connect to the others, so Raft
// sees no problem. But the others cannot connect to it (a firewall, no free file
// descriptor), so nothing that they forward arrives.
func TestALeaderThatNobodyReachesGivesWay(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		deaf := c.awaitLeader()
		deaf.port.HandleStream(func(_ peer.Identity, s *peer.Stream) { _ = s.Close() })
		for _, r := range c.nodes {
			if r != deaf {
				c.peers.Reset(deaf.host, r.host)
			}
		}
		began := time.Now()
		for c.awaitLeader() == deaf {
			if time.Since(began) > 15*time.Second {
				c.t.Fatalf("%s has led for 15 s, and nobody reaches it", deaf.name)
			}
			sleep(100 * time.Millisecond)
		}
		sleep(100 * time.Millisecond) // until the third node has heard of the new leader, it forwards to the deaf one
		for _, r := range c.nodes {
			c.mustRequest(r, "PUT", "/v1/leases/"+r.name, wire.Registration{}, 201)
		}
	})
}

// firewall is a host's network that refuses connections to one other host. Connections
// from that host still arrive.
type firewall struct {
	peer.Network
	closed *atomic.Pointer[string] // the host; nil for none
}

func (f firewall) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if host := f.closed.Load(); host != nil && strings.HasPrefix(addr, *host+":") {
		return nil, errors.New("connection refused")
	}
	return f.Network.Dial(ctx, addr)
}

// TestALeaderIsNotGivenUpForOneThatCannotWin: if a voter that does not reach the leader
// would need the leader's vote, it could not be elected. So the leader stays.
func TestALeaderIsNotGivenUpForOneThatCannotWin(t *testing.T) {
	for _, voters := range []int{2, 3} {
		runInBubble(t, func(c *cluster) {
			closed := new(atomic.Pointer[string])
			for i := 1; i <= voters; i++ {
				c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: voters, Network: firewall{c.peers.Host(testHost(i)), closed}})
			}
			c.awaitReady()
			if voters == 3 {
				c.killNode(c.anyFollower())
			}
			leader, other := c.awaitLeader(), c.anyFollower()
			term := leader.store.Term()
			closed.Store(&leader.host)
			c.peers.Reset(leader.host, other.host)
			for i := range 60 {
				sleep(time.Second)
				c.grantLease(leader, testNodeID(i), time.Minute)
			}
			if got := leader.store.Term(); got != term {
				c.t.Errorf("%d voters: the term went from %d to %d", voters, term, got)
			}
		})
	}
}

// awaitEnd waits until a silent lease has ended and returns its certificate. It fails the
// test if the lease is still there after the limit.
func (c *cluster) awaitEnd(r *runningNode, id string, since time.Time, limit time.Duration) *wire.Certificate {
	c.t.Helper()
	for {
		l := c.readLease(r, id)
		if l.Certificate != nil {
			return l.Certificate
		}
		if passed := time.Since(since); passed > limit {
			c.t.Fatalf("%s is %s after %v, it must have ended after %v", id, l.State, passed, limit)
		}
		sleep(50 * time.Millisecond)
	}
}

// silentFor checks the time since the last renewal in a certificate.
func (c *cluster) silentFor(cert *wire.Certificate, since time.Time) {
	c.t.Helper()
	age := time.Duration(cert.LastRenewalAgeMS) * time.Millisecond
	if want := time.UnixMilli(int64(cert.At)).Sub(since); age < want-time.Second || age > want+time.Second {
		c.t.Errorf("the certificate says that the last renewal was %v ago, it was %v", age, want)
	}
}

// Each slow write gives a silent lease time, but no more than T/2 in all.
func TestSlowWritesDoNotKeepASilentLease(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		const (
			ttl  = time.Minute
			slow = 600 * time.Millisecond
		)
		c.grantLease(r, "silent", ttl)
		since := time.Now()
		for n := time.Duration(1); c.readLease(r, "silent").Certificate == nil; n++ {
			r.disk.setDelay(slow)
			c.mustRequest(r, "POST", "/v1/mailboxes/x/messages", map[string]any{"body": "hello"}, 201)
			r.disk.setDelay(0)
			for end := time.Now().Add(ttl/2 - 5*time.Second); time.Now().Before(end); sleep(time.Second) {
				if passed := time.Since(since); c.readLease(r, "silent").Certificate == nil && passed > ttl+ttl/2+n*2*slow+2*time.Second {
					t.Fatalf("a lease of %v lives %v after its grant", ttl, passed)
				}
			}
		}
	})
}

// A node cannot know how long it was away: it gives all leases that it loaded a
// whole TTL. The certificate still has the right time since the last renewal.
func TestSilentLeaseThroughRestarts(t *testing.T) {
	const ttl = time.Minute
	t.Run("of all, one hour long", func(t *testing.T) {
		runInBubble(t, func(c *cluster) {
			r := c.startNode(1, 1)
			c.awaitReady()
			c.grantLease(r, "silent", ttl)
			since := time.Now()
			r.stopAndCheck(t)
			sleep(time.Hour)
			began := time.Now()
			r = c.startNode(1, 1)
			c.awaitReady()
			c.silentFor(c.awaitEnd(r, "silent", began, ttl+5*time.Second), since)
		})
	})
	t.Run("of one after the other", func(t *testing.T) {
		runInBubble(t, func(c *cluster) {
			c.startThreeNodes()
			old := c.awaitLeader()
			c.grantLease(old, "silent", ttl)
			since := time.Now()
			sleep(ttl - 10*time.Second)
			for _, r := range []*runningNode{c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]} {
				if r != old {
					r.stopAndCheck(t)
					c.startNode(int(r.name[1]-'0'), 3)
					c.awaitReady()
				}
			}
			began := time.Now()
			old.stopAndCheck(t)
			delete(c.nodes, old.name)
			c.silentFor(c.awaitEnd(c.awaitLeader(), "silent", began, ttl+time.Second), since)
		})
	})
}

// In a mass expiry the leader decides only as fast as the log commits. Decisions beyond the
// collector's limit would be dropped, and made again every half second.
func TestMassExpiryIsDecidedAtThePaceOfTheLog(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		for batch := range 3 * maxDecided / 1000 {
			grants := make([]registry.Grant, 1000)
			for i := range grants {
				grants[i] = registry.Grant{NS: "default", ID: fmt.Sprint(batch, "-", i), TTL: 1000}
			}
			if _, _, err := r.collector.Propose(c.t.Context(), &registry.GrantBatch{Grants: grants}); err != nil {
				c.t.Fatal(err)
			}
		}
		c.delayWrites(50 * time.Millisecond)
		most := 0
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end); sleep(expiry.TickEvery) {
			most = max(most, r.collector.QueuedExpirations())
		}
		c.delayWrites(0)
		if left := r.countLeases(); left > 0 || most < maxDecided || most >= 2*maxDecided {
			c.t.Errorf("%d leases are left, and up to %d decisions waited", left, most)
		}
	})
}

func TestLockPassesOnDuringMassExpiry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		propose := func(cmd registry.Command) {
			if _, _, err := r.collector.Propose(c.t.Context(), cmd); err != nil {
				c.t.Fatal(err)
			}
		}
		for batch := range 3 * maxDecided / 1000 {
			grants := make([]registry.Grant, 1000)
			for i := range grants {
				grants[i] = registry.Grant{NS: "default", ID: fmt.Sprint(batch, "-", i), TTL: 1000}
			}
			propose(&registry.GrantBatch{Grants: grants})
		}
		for i, ttl := range []uint32{1100, 1100, 60_000} { // a holder and a waiter fall silent
			propose(&registry.Contend{Grant: registry.Grant{NS: "default", ID: fmt.Sprint("lock:", i), TTL: ttl}})
		}
		c.delayWrites(30 * time.Millisecond)
		defer c.delayWrites(0)
		sleep((1100 + 250) * time.Millisecond)
		holder := readReplica(r.Node, func(r *registry.Replica) string { return r.Locks().Status("default", "lock", 0).Holders[0].ID })
		if left := r.countLeases(); holder != "lock:2" || left < maxDecided {
			c.t.Errorf("%s holds the lock while %d leases are left", holder, left)
		}
	})
}

// Most leases of a service fall silent at once. They are held, also over a failover, and
// end when an operator releases them.
func TestSilentMassesAreHeld(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		rules := []config.Protection{{Service: "web", Threshold: 0.05, MinPopulation: 5, MaxHold: time.Hour}}
		for i := 1; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Protection: rules})
		}
		c.awaitReady()
		var epochs []uint64
		for i := range 10 {
			epochs = append(epochs, c.grantLease(c.anyFollower(), fmt.Sprint("w", i), time.Second).Epoch)
		}
		c.mustRequest(c.anyFollower(), "PUT", "/v1/leases/alone", wire.Registration{Service: "db", TTLMS: 1000}, 201)
		sleep(3 * time.Second)
		check := func(when string) {
			t.Helper()
			for _, r := range c.nodes {
				p := c.readHolds(r)
				if !p.Active || len(p.Holds) != 1 || p.Holds[0].Held != 10 || p.Holds[0].Service != "web" || p.Holds[0].SinceMS+p.Holds[0].EndsMS != time.Hour.Milliseconds() {
					t.Fatalf("%s %s shows %+v", when, r.name, p)
				}
			}
		}
		check("at first")
		if l := c.readLease(c.awaitLeader(), "alone"); l.State != "expired" {
			t.Errorf("one of no service is %s", l.State)
		}
		c.killNode(c.awaitLeader())
		c.awaitReady()
		sleep(3 * time.Second)
		check("after a failover")

		c.renewLease(c.anyFollower(), "w0", epochs[0], 1)
		var released wire.Released
		c.mustRequest(c.anyFollower(), "POST", "/v1/cluster/release?service=web", nil, 200).decodeInto(t, &released)
		if released.Released != 9 {
			t.Errorf("released %+v", released)
		}
		sleep(700 * time.Millisecond)
		for i := range 10 {
			want := "expired"
			if i == 0 {
				want = "alive"
			}
			if l := c.readLease(c.awaitLeader(), fmt.Sprint("w", i)); l.State != want {
				t.Errorf("%s is %s, want %s", l.ID, l.State, want)
			}
		}
		if p := c.readHolds(c.anyFollower()); p.Active || p.Holds != nil {
			t.Errorf("at last %+v", p)
		}
	})
}

func (c *cluster) readHolds(r *runningNode) wire.Protection {
	c.t.Helper()
	var got wire.Cluster
	c.mustRequest(r, "GET", "/v1/cluster", nil, 200).decodeInto(c.t, &got)
	return got.Protection
}
