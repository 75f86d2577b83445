package membership

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

const soon = 10 * time.Second

// three founds a cluster of n1, n2 and n3, with n1 as the leader.
func three(t *testing.T, w *world, change ...func(*Config)) (n1, n2, n3 *node) {
	n1, n2, n3 = w.start(t, voter("n1"), change...), w.start(t, voter("n2"), change...), w.start(t, voter("n3"), change...)
	w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
	return n1, n2, n3
}

func TestThreeFreshNodesFindACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n3, n2 := w.start(t, voter("n3")), w.start(t, voter("n2"))
		<-time.After(time.Minute)
		if w.founded() != 0 {
			t.Fatal("two of three founded a cluster")
		}
		n1 := w.start(t, voter("n1"))
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
		for _, n := range []*node{n1, n2, n3} {
			if n.said().ClusterID != n1.said().ClusterID || n.said().Fresh {
				t.Errorf("%s announces %+v", n.id(), n.said())
			}
		}
	})
}

func TestFiveNodesAndAnEdge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		edge := voter("a-edge")
		edge.Role = roleEdge
		for _, local := range []gossip.Local{edge, voter("n5"), voter("n4"), voter("n3"), voter("n2"), voter("n1")} {
			w.start(t, local, func(c *Config) { c.GrowAfter = time.Hour })
		}
		w.expect(t, soon, "a-edge/i-a-edge nonvoter@a-edge:7701",
			"n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701", "n4/i-n4 voter@n4:7701", "n5/i-n5 voter@n5:7701")
	})
}

func TestANodeAloneFoundsAtOnceUnlessItLooksForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		local := voter("n1")
		local.Expect = 1
		w.start(t, local)
		synctest.Wait()
		w.expect(t, 0, "n1/i-n1 voter@n1:7701")

		w = newWorld()
		w.start(t, local, func(c *Config) { c.Settle = 5 * time.Second })
		<-time.After(4 * time.Second)
		if w.founded() > 0 {
			t.Error("it did not look for others first")
		}
		w.expect(t, 2*time.Second, "n1/i-n1 voter@n1:7701")
	})
}

// TestANodeThatMeetsAnotherFreshOneFirstLooksOn: a node with --bootstrap-expect 1 first
// sees another new node, and a moment later the cluster that it should join. It must
// not found one of its own.
func TestANodeThatMeetsAnotherFreshOneFirstLooksOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		first := w.startSoleVoter(t, "n4")
		first.hide(true)
		for _, name := range []string{"n1", "n2"} {
			local := voter(name)
			local.Expect = 1
			w.start(t, local, func(c *Config) { c.Settle = 3 * time.Second })
		}
		<-time.After(time.Second)
		first.hide(false)
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n4/i-n4 voter@n4:7701")
	})
}

// unsure is a Gossip that has not tried every join address yet.
type unsure struct{ Gossip }

func (unsure) JoinAttempted() bool { return false }

// TestNobodyFoundsBeforeItHasLooked: three new nodes see each other before they see the
// cluster that they should join.
func TestNobodyFoundsBeforeItHasLooked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		looking := func(c *Config) { c.Gossip, c.Settle = unsure{c.Gossip}, 3*time.Second }
		first := w.startSoleVoter(t, "n4")
		first.hide(true)
		for _, name := range []string{"n1", "n2", "n3"} {
			w.start(t, voter(name), looking)
		}
		<-time.After(2 * time.Second)
		first.hide(false)
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 nonvoter@n3:7701", "n4/i-n4 voter@n4:7701")
	})
}

// TestAnAddressThatDoesNotAnswerHoldsNobodyUp: after Config.Settle a node founds a
// cluster and gives promises, even if a join address has not answered.
func TestAnAddressThatDoesNotAnswerHoldsNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1 := w.start(t, voter("n1"))
		for _, name := range []string{"n2", "n3"} {
			w.start(t, voter(name), func(c *Config) { c.Gossip, c.Settle = unsure{c.Gossip}, 3*time.Second })
		}
		<-time.After(2 * time.Second)
		if w.founded() > 0 {
			t.Errorf("%s founded with nodes that have not looked for a cluster", n1.id())
		}
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
	})
}

// TestWhoSeesAClusterPromisesNothing: a node that sees a cluster refuses a candidate
// that does not see it yet.
func TestWhoSeesAClusterPromisesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1 := w.start(t, voter("n1"))
		other := voter("x1")
		other.ClusterID, other.Fresh = "c0", false
		w.start(t, other)
		answer, err := n1.m.founding.handlePromiseRequest("n0/i-n0", promiseRequest{ClusterID: "c1", Expect: 3})
		if err != nil || !strings.Contains(answer.Refused, "c0") || n1.promise.Bootstrapper != "" {
			t.Errorf("answered %+v, %v; promised %+v", answer, err, n1.promise)
		}
	})
}

func TestAFourthNodeStaysANonvoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		three(t, w)
		joiner := voter("n0")
		joiner.Expect = 7 // a node joins whatever its --bootstrap-expect is
		w.start(t, joiner)
		w.expect(t, soon, "n0/i-n0 nonvoter@n0:7701", "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
	})
}

func TestAChangedAddressIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, n3 := three(t, w)
		n3.kill(gossip.StatusDead)
		moved := n3.said()
		moved.RaftAddr = "elsewhere:7701"
		w.start(t, moved)
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@elsewhere:7701")
		if addr, err := n1.m.config.Book.ServerAddr("n3/i-n3"); addr != "n3/i-n3@elsewhere:7701" || err != nil {
			t.Errorf("the transport would dial %s, %v", addr, err)
		}
	})
}

func TestSwappedAddressesAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		_, n2, n3 := three(t, w)
		n2.kill(gossip.StatusDead)
		n3.kill(gossip.StatusDead)
		a, b := n2.local, n3.said()
		a.RaftAddr, b.RaftAddr = b.RaftAddr, a.RaftAddr
		w.start(t, a)
		w.start(t, b)
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n3:7701", "n3/i-n3 voter@n2:7701")
	})
}

func TestAWipedDiskIsAnotherServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		_, _, n3 := three(t, w)
		n3.kill(gossip.StatusDead)
		wiped := voter("n3")
		wiped.Incarnation = "after"
		w.start(t, wiped)
		<-time.After(replaceAfter - time.Second)
		if slices.Contains(w.members(t), "n3/after nonvoter@n3:7701") {
			t.Error("it was replaced before the old one was silent for long enough")
		}
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/after voter@n3:7701")
	})
}

func TestASecondNodeOfTheSameNameIsRefused(t *testing.T) {
	for _, name := range []string{"n1", "n3"} { // the names of the leader and of a follower
		synctest.Test(t, func(t *testing.T) {
			w := newWorld()
			n1, n2, n3 := three(t, w)
			second := voter(name)
			second.Incarnation, second.RaftAddr = "second", "other:7701"
			twin := w.start(t, second)
			err := <-twin.refused
			if !errors.Is(err, ErrNameTaken) || !strings.Contains(err.Error(), name+":7701") {
				t.Errorf("got %v", err)
			}
			w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
			for _, n := range []*node{n1, n2, n3} {
				if len(n.refused) > 0 {
					t.Errorf("%s was refused: %v", n.id(), <-n.refused)
				}
			}
		})
	}
}

func TestTheLaterOfTwoFreshNodesOfOneNameIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		first := w.start(t, voter("n1"))
		<-time.After(time.Second)
		local := voter("n1")
		local.Incarnation, local.RaftAddr = "a-lower-one", "other:7701"
		second := w.start(t, local)
		if err := <-second.refused; !errors.Is(err, ErrNameTaken) {
			t.Errorf("got %v", err)
		}
		if len(first.refused) > 0 {
			t.Errorf("the first was refused: %v", <-first.refused)
		}
	})
}

func TestWhoSleptThroughItsReplacementIsDismissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		_, _, n3 := three(t, w)
		n3.kill(gossip.StatusDead) // like a process that was paused
		wiped := voter("n3")
		wiped.Incarnation, wiped.RaftAddr = "after", "other:7701"
		heir := w.start(t, wiped)
		w.expect(t, 2*soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/after voter@other:7701")
		n3.wake(t)
		if err := <-n3.refused; !errors.Is(err, ErrRemoved) {
			t.Errorf("the old one: %v", err)
		}
		if len(heir.refused) > 0 {
			t.Errorf("the new one: %v", <-heir.refused)
		}
	})
}

func TestSpareTakesOverAndStoppedVoterIsRemovedLater(t *testing.T) {
	for _, status := range []string{gossip.StatusDead, gossip.StatusLeft} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld()
			_, _, n3 := three(t, w, func(c *Config) { c.DeadNodeAfter = time.Minute })
			w.start(t, voter("n4"))
			n3.kill(status)
			for _, after := range []time.Duration{4 * time.Second, 55 * time.Second} {
				w.expect(t, after, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 nonvoter@n3:7701", "n4/i-n4 voter@n4:7701")
			}
			w.expect(t, 5*time.Second, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n4/i-n4 voter@n4:7701")
		})
	}
}

func TestANodeThatBecomesAnEdgeLosesItsVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, _ := three(t, w)
		n1.kill(gossip.StatusDead)
		edge := n1.said()
		edge.Role = roleEdge
		back := w.start(t, edge)
		w.lead(back)
		w.expect(t, soon, "n1/i-n1 nonvoter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
	})
}

func TestANodeOfAnotherClusterStaysOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, _ := three(t, w)
		stranger := voter("n9")
		stranger.ClusterID, stranger.Fresh = "another", false
		n9 := w.start(t, stranger)
		undecided := w.start(t, voter("n8")) // this node sees both clusters
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
		if n9.said().ClusterID != "another" || undecided.said().ClusterID != "" {
			t.Errorf("n9 is in %q, n8 in %q; own %s", n9.said().ClusterID, undecided.said().ClusterID, n1.said().ClusterID)
		}
	})
}

// The real components implement the interfaces of this package.
var (
	_ Store  = (*raftstore.Store)(nil)
	_ Gossip = (*gossip.Gossip)(nil)
	_ Dir    = (*datadir.Dir)(nil)
	_ Peers  = (*peer.Port)(nil)
)

func TestConfigIsChecked(t *testing.T) {
	n := &node{w: newWorld(), local: voter("n1"), handlers: map[string]peer.CallHandler{}}
	good := Config{
		Store: fakeStore{n}, Dir: fakeDir{n}, Gossip: fakeGossip{n}, Peers: fakePeers{n},
		RaftAddr: "n1:1", Expect: 1, Removals: &n.w.removals, Contact: n.contact, OnRefused: n.refuse,
	}
	if _, err := New(good); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*Config){
		"no store":    func(c *Config) { c.Store = nil },
		"no contact":  func(c *Config) { c.Contact = nil },
		"no address":  func(c *Config) { c.RaftAddr = "" },
		"expect -1":   func(c *Config) { c.Expect = -1 },
		"four voters": func(c *Config) { c.MaxVoters = 4 },
	} {
		bad := good
		spoil(&bad)
		if _, err := New(bad); err == nil {
			t.Errorf("%s: passed", name)
		}
	}
}

func TestComplaintsNameWhatIsWrongOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		var log bytes.Buffer // written by Run only, and read after Run has returned
		n1 := w.start(t, voter("n1"), func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		other := voter("n2")
		other.Expect = 5
		w.start(t, other)
		for _, cluster := range []string{"blue", "green"} {
			stranger := voter(cluster)
			stranger.ClusterID, stranger.Fresh = cluster, false
			w.start(t, stranger)
		}
		<-time.After(90 * time.Second)
		n1.stop()
		for what, part := range map[string]string{
			"an expectation that differs": "other=n2 expects=5 this_node_expects=3",
			"two clusters":                `seen="[blue green]" foreign_nodes="[blue at blue:7701: blue green at green:7701: green]"`,
		} {
			if got := strings.Count(log.String(), part); got != 2 {
				t.Errorf("%s: told %d times in 90 s\n%s", what, got, log.String())
			}
		}
	})
}

// TestANodeThatWasToldToJoinFoundsNothing: a node with --join and without
// --bootstrap-expect waits for a cluster, however long that takes, and says so.
func TestANodeThatWasToldToJoinFoundsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		var log bytes.Buffer
		joins := func(c *Config) {
			c.Expect, c.Settle, c.Logger = 0, 3*time.Second, slog.New(slog.NewTextHandler(&log, nil))
		}
		local := voter("n0")
		local.Expect = 0
		n0 := w.start(t, local, joins)
		<-time.After(time.Hour)
		if w.founded() != 0 {
			t.Fatal("it founded a cluster of its own")
		}
		if waits := n0.m.Waits(); !strings.Contains(waits, "no node of --join has responded yet: check that it names gossip addresses") {
			t.Errorf("it waits %q", waits)
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			w.start(t, voter(name))
		}
		w.expect(t, soon, "n0/i-n0 voter@n0:7701", "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/i-n3 nonvoter@n3:7701")
		if waits := n0.m.Waits(); waits != "" {
			t.Errorf("it belongs to the cluster and still waits %q", waits)
		}
		n0.stop()
		if lines := strings.Count(log.String(), "belongs to no cluster yet and waits for a cluster to join"); lines < 2 || lines > 65 {
			t.Errorf("it said %d times in an hour that it waits", lines)
		}
	})
}

// TestANodeThatOnlyJoinsEndsItsCandidacy: a candidate was restarted without
// --bootstrap-expect. The nodes that promised to found a cluster with it are released.
func TestANodeThatOnlyJoinsEndsItsCandidacy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1 := w.start(t, voter("n1"))
		n1.kill(gossip.StatusDead)
		n1.promise = datadir.Promise{Bootstrapper: n1.id(), ClusterID: "c1"}
		n2 := w.start(t, voter("n2"), func(c *Config) { c.Dir.(fakeDir).promise = n1.promise })
		local := n1.said()
		local.Expect = 0
		again := w.start(t, local, func(c *Config) { c.Dir = fakeDir{n1} })
		<-time.After(soon)
		if w.founded() != 0 || !n1.promise.Abandoned || !n2.promise.Abandoned {
			t.Errorf("%d clusters; %s has %+v, n2 %+v", w.founded(), again.id(), n1.promise, n2.promise)
		}
	})
}
