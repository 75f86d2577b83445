package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/gossip/gossiptest"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/damage"
)

// grownCluster began as n1 without --join, and then grew by n2 and n3. n1 has lost its --join again.
type grownCluster struct {
	*cluster
	security config.Security
}

// runGrown runs f as a subtest for each --secret-mode; "none" means no secret.
func runGrown(t *testing.T, modes string, f func(t *testing.T, c grownCluster)) {
	list := strings.Fields(modes)
	if !testenv.Full() && len(list) > 1 {
		list = list[1:] // other tests run without a secret
	}
	for _, mode := range list {
		t.Run(mode, func(t *testing.T) {
			runInBubble(t, func(empty *cluster) {
				c := grownCluster{cluster: empty}
				if mode != "none" {
					c.security = c.newSecret(mode)
				}
				c.start(1, 0)
				c.grow(2, 3)
				f(c.t, c)
			})
		})
	}
}

func (c grownCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c grownCluster) newSecret(mode string) config.Security {
	path := filepath.Join(c.t.TempDir(), "secret")
	c.check(os.WriteFile(path, []byte(secret.New()), 0o600))
	return config.Security{SecretFile: path, SecretMode: mode}
}

func (c grownCluster) start(i, expect int, join ...string) *runningNode {
	return c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: expect, Join: append([]string{}, join...), Security: c.security})
}

// grow adds two voters to n1, which has --join only while it admits them.
func (c grownCluster) grow(a, b int) {
	c.awaitReady()
	c.stop("n1")
	c.start(1, 0, testHost(a))
	c.start(a, 0, testHost(1))
	c.start(b, 0, testHost(1))
	c.awaitThreeVoters()

	c.stop("n1")
	c.start(1, 0)
	c.awaitThreeVoters()
}

func (c grownCluster) awaitThreeVoters() {
	c.t.Helper()
	c.awaitReady()
	sleep(3 * time.Second)
	for _, r := range c.nodes {
		if n := r.countVoters(); n != 3 {
			c.t.Fatalf("%s knows %d voters", r.name, n)
		}
	}
}

func (c grownCluster) stop(names ...string) {
	for _, name := range names {
		c.nodes[name].stopAndCheck(c.t)
		delete(c.nodes, name)
	}
}

func (c grownCluster) wipeFirst() {
	c.check(os.Rename(c.dataDir("n1"), filepath.Join(c.t.TempDir(), "lost")))
}

// startOver stops all nodes, and lets n1 bootstrap again on an empty disk.
func (c grownCluster) startOver(expect int) {
	for _, r := range c.nodes {
		c.killNode(r)
	}
	c.wipeFirst()
	c.start(1, expect)
	c.awaitReady()
}

func (c grownCluster) startOldNodes() {
	c.start(2, 0, testHost(1), testHost(3))
	c.start(3, 0, testHost(1), testHost(2))
}

// reopenFirst returns the error with which n1 refuses to start.
func (c grownCluster) reopenFirst(expect int, join ...string) error {
	host := c.peers.Host(testHost(1))
	listener, err := host.Listen(testHost(1) + ":7700")
	c.check(err)
	security := c.security
	security.Insecure = true
	n, err := Open(config.Config{
		NodeID: "n1", DataDir: c.dataDir("n1"), BootstrapExpect: expect, Join: join, Security: security,
		HTTPListener: listener, Network: host, GossipTransport: gossiptest.NewMemory().Transport(testHost(1) + ":7702"),
	})
	if err == nil {
		n.Kill()
		c.check(n.Run(c.t.Context()))
	}
	return err
}

func (c grownCluster) expectFenced() {
	c.t.Helper()
	var stopped error
	select {
	case stopped = <-c.nodes["n1"].done:
		delete(c.nodes, "n1")
	case <-time.After(15 * time.Second):
		c.t.Fatal("the second cluster keeps serving")
	}
	for i, err := range []error{stopped, c.reopenFirst(0), c.reopenFirst(0, testHost(2)), c.reopenFirst(1, testHost(2)), c.reopenFirst(3)} {
		if !errors.Is(err, membership.ErrFenced) || !strings.Contains(err.Error(), membership.FenceRemedy) {
			c.t.Errorf("start %d: %v", i, err)
		}
	}
}

// expectStraysIgnored starts the old n2 and n3, whose configuration lists the old n1.
func (c grownCluster) expectStraysIgnored() {
	c.t.Helper()
	c.startOldNodes()
	sleep(3 * time.Second)
	if n1 := c.nodes["n1"]; n1.ctx.Err() != nil || n1.Status().Ready != nil {
		c.t.Errorf("n1 does not serve: %v, %v", n1.ctx.Err(), n1.Status().Ready)
	}
}

func TestWipedFirstNodeIsFencedAndRejoins(t *testing.T) {
	runGrown(t, "none permit require", func(t *testing.T, c grownCluster) {
		old := c.nodes["n1"]
		c.stop("n1")
		c.wipeFirst()
		c.isolateNode(old)
		n1 := c.start(1, 0)
		c.awaitReady()
		c.reconnectNode(n1)
		c.expectFenced()

		c.wipeFirst()
		n1 = c.start(1, 0, testHost(2), testHost(3))
		c.awaitThreeVoters()
		if got, want := n1.dir.Identity().ClusterID, old.dir.Identity().ClusterID; got != want {
			t.Errorf("n1 is in cluster %s, want %s", got, want)
		}
	})
}

func TestFenceStaysArmedUntilTheOperatorLiftsIt(t *testing.T) {
	runGrown(t, "none", func(t *testing.T, c grownCluster) {
		c.startOver(0)
		granted := c.grantLease(c.nodes["n1"], "lock", time.Hour)
		c.stop("n1")
		c.start(1, 0, testHost(2)) // --join comes too late
		c.start(2, 0, testHost(1)) // one voter without a quorum is enough
		c.expectFenced()

		c.stop("n2")
		c.check(c.reopenFirst(1))
		n1 := c.start(1, 0)
		c.expectStraysIgnored()
		c.renewLease(n1, "lock", granted.Epoch, 1)
	})
}

func TestFenceWithDamagedOrMissingRecord(t *testing.T) {
	runGrown(t, "none", func(t *testing.T, c grownCluster) {
		c.startOver(0)
		c.stop("n1")
		path := filepath.Join(c.dataDir("n1"), "origin")
		record, err := os.ReadFile(path)
		c.check(err)
		for _, damaged := range []string{"", strings.Replace(string(record), "true", "false", 1)} {
			c.check(os.WriteFile(path, []byte(damaged), 0o600))
			if err := c.reopenFirst(0); !errors.As(err, new(*damage.Error)) {
				t.Errorf("record %q: %v", damaged, err)
			}
		}
		c.check(os.Rename(path, filepath.Join(t.TempDir(), "origin"))) // earlier versions write none
		c.start(1, 0)
		c.startOldNodes()
		c.expectFenced()
	})
}

func TestListedNodeDoesNotBootstrap(t *testing.T) {
	runGrown(t, "none", func(t *testing.T, c grownCluster) {
		c.stop("n1")
		c.wipeFirst()
		n1 := c.start(1, 0, testHost(1)) // naming itself, it looks for a cluster for 3 s
		c.gossip.Split([]string{n1.GossipAddr()}, []string{c.nodes["n2"].GossipAddr(), c.nodes["n3"].GossipAddr()})
		sleep(5 * time.Second)
		c.stop("n1")
		c.isolateNode(n1)
		n1 = c.start(1, 0)
		sleep(time.Second)
		if err := n1.Status().Ready; err == nil || !strings.Contains(err.Error(), "lists its name and address") {
			t.Fatalf("readiness after a restart: %v", err)
		}
		c.stop("n1")
		c.reconnectNode(n1)
		c.start(1, 0, testHost(2))
		c.awaitThreeVoters()
		if by, err := membership.FencedBy(c.dataDir("n1")); by != "" || err != nil {
			t.Errorf("after joining: fenced by %q, %v", by, err)
		}
	})
}

func TestStraysDoNotStopAnExplicitCluster(t *testing.T) {
	runGrown(t, "none require", func(_ *testing.T, c grownCluster) {
		c.startOver(1)
		c.stop("n1")
		c.start(1, 0)
		c.expectStraysIgnored()
	})
}

func TestStraysDoNotStopAGrownCluster(t *testing.T) {
	runGrown(t, "none require", func(t *testing.T, c grownCluster) {
		c.startOver(0)
		c.grow(4, 5)
		c.expectStraysIgnored()
		c.stop("n2", "n3")
		for _, name := range []string{"n4", "n5"} { // nor after it has shrunk again
			c.check(c.nodes["n1"].RemoveNode(t.Context(), name))
			c.killNode(c.nodes[name])
		}
		c.expectStraysIgnored()
	})
}

func TestStraysDoNotStopARecoveredCluster(t *testing.T) {
	runGrown(t, "none require", func(_ *testing.T, c grownCluster) {
		c.startOver(0)
		c.grow(4, 5)
		c.stop("n4", "n5", "n1")
		r, err := c.openRecovery("n1")
		c.check(err)
		_, err = r.Commit()
		c.check(errors.Join(err, r.Close()))
		c.start(1, 0)
		c.start(4, 0, testHost(1)) // lists this incarnation of n1
		c.expectStraysIgnored()
	})
}

func TestStraysWithoutTheSecretStopNoNode(t *testing.T) {
	runGrown(t, "none require", func(_ *testing.T, c grownCluster) {
		secured := grownCluster{c.cluster, c.newSecret("permit")}
		secured.startOver(0)
		c.expectStraysIgnored()
	})
}

func TestStraysDoNotStopAnotherNodeAtTheAddress(t *testing.T) {
	runGrown(t, "none", func(t *testing.T, c grownCluster) {
		c.stop("n1")
		other := c.startNodeAt("other", testHost(1), config.Config{Join: []string{}})
		sleep(5 * time.Second)
		c.grantLease(other, "lock", time.Minute)
	})
}

func TestFirstNodeRejoinsGossipWithoutJoin(t *testing.T) {
	runGrown(t, "none require", func(t *testing.T, c grownCluster) {
		for _, host := range []string{testHost(1), testHost(7)} {
			c.stop("n1")
			sleep(3 * time.Second)
			c.startNodeAt("n1", host, config.Config{Join: []string{}, Security: c.security})
			sleep(5 * time.Second)
			for _, r := range c.nodes {
				view, err := r.LocalCluster()
				c.check(err)
				for _, n := range view.Nodes {
					if n.Gossip != gossip.StatusAlive || n.BootstrapsAlone != (n.ID == "n1") {
						t.Errorf("with n1 at %s, %s sees %+v", host, r.name, n)
					}
				}
			}
			c.awaitReady()
		}
	})
}
