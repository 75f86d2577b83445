package raftstore

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
)

// cluster is a set of stores in one synctest bubble.
type cluster struct {
	t     *testing.T
	root  string
	nodes map[string]*member
}

type member struct {
	*Store
	id        string // server id
	transport *raft.InmemTransport
	restored  atomic.Int32
}

// newCluster opens stores with those names. The first one bootstraps the cluster and adds
// the others.
func newCluster(t *testing.T, names ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, root: t.TempDir(), nodes: make(map[string]*member)}
	for _, name := range names {
		c.open(name)
	}
	first := c.nodes[names[0]]
	must(t, first.Bootstrap(names[0]))
	lead(t, first.Store)
	for _, name := range names[1:] {
		must(t, first.AddVoter(c.nodes[name].id, name))
	}
	t.Cleanup(c.close)
	c.acquaint(len(names))
	return c
}

// acquaint waits until every node has all n nodes in its configuration. A node that has
// not does not vote for a node that it does not know.
func (c *cluster) acquaint(n int) {
	c.t.Helper()
	for _, m := range c.nodes {
		for range 1000 {
			if servers, err := m.Servers(); err == nil && len(servers) == n {
				break
			}
			backoff.Sleep(c.t.Context(), 10*time.Millisecond)
		}
	}
}

func (c *cluster) path(name string) string { return filepath.Join(c.root, name) }

func (c *cluster) open(name string) *member {
	c.t.Helper()
	d, err := datadir.Open(c.path(name), name)
	must(c.t, err)
	d.Log().WantJournal(true)
	_, transport := raft.NewInmemTransport(raft.ServerAddress(name))
	m := &member{id: d.Identity().ServerID(), transport: transport}
	m.Store, err = Open(Config{
		Dir: d, Transport: transport, Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
		OnRestore: func(uint64) { m.restored.Add(1) },
		OnFatal:   func(err error) { c.t.Errorf("%s: fatal: %v", name, err) },
	})
	must(c.t, err)
	c.nodes[name] = m
	c.connect(name, true)
	return m
}

// connect opens or cuts the connections between one node and all others.
func (c *cluster) connect(name string, on bool) {
	m := c.nodes[name]
	for other, o := range c.nodes {
		switch {
		case other == name:
		case on:
			m.transport.Connect(raft.ServerAddress(other), o.transport)
			o.transport.Connect(raft.ServerAddress(name), m.transport)
		default:
			m.transport.Disconnect(raft.ServerAddress(other))
			o.transport.Disconnect(raft.ServerAddress(name))
		}
	}
}

// stop closes one store.
func (c *cluster) stop(name string) {
	c.t.Helper()
	c.connect(name, false)
	must(c.t, c.nodes[name].Close())
	delete(c.nodes, name)
}

func (c *cluster) close() {
	for name := range c.nodes {
		c.stop(name)
	}
}

// leader waits until a node leads and has applied its whole log.
func (c *cluster) leader() *member {
	c.t.Helper()
	for range 1000 {
		for _, m := range c.nodes {
			if m.IsLeader() && m.Store.raft.VerifyLeader().Error() == nil {
				must(c.t, m.AwaitIndex(c.t.Context(), m.raft.LastIndex()))
				return m
			}
		}
		backoff.Sleep(c.t.Context(), 10*time.Millisecond)
	}
	c.t.Fatal("nobody leads")
	return nil
}

// follower returns a node that does not lead.
func (c *cluster) follower() *member {
	c.t.Helper()
	return c.other(c.leader())
}

// other returns a node that is none of the given ones.
func (c *cluster) other(but ...*member) *member {
	for _, m := range c.nodes {
		if !slices.Contains(but, m) {
			return m
		}
	}
	c.t.Fatal("there is no other node")
	return nil
}

// same waits until every node has applied what the leader has, and checks that all have
// the same state.
func (c *cluster) same() {
	c.t.Helper()
	l := c.leader()
	want, index := digest(l.Store)
	for name, m := range c.nodes {
		must(c.t, m.AwaitIndex(c.t.Context(), l.Applied()))
		if got, at := digest(m.Store); got != want || at != index {
			c.t.Errorf("%s: digest %x at %d, the leader's %x at %d", name, got, at, want, index)
		}
	}
}

func TestThreeNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		epochs := fill(t, c.leader().Store, 10)
		c.same()

		old := c.leader()
		term := old.Term()
		must(t, old.Transfer(c.follower().id))
		if l := c.leader(); l == old || l.Term() <= term {
			t.Fatalf("led by %s in term %d after a transfer in term %d", l.id, l.Term(), term)
		}
		fill(t, c.leader().Store, 12)
		c.same()

		name, _, _ := cutID(c.leader().id)
		c.stop(name)
		propose(t, c.leader().Store, renew(epochs[0]+1_000_000, 1), grant("after the failover"))
		c.open(name)
		c.same()

		for _, name := range []string{"n1", "n2", "n3"} {
			c.stop(name)
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			c.open(name)
		}
		c.same()
		if n := len(leases(c.leader().Store)); n != 13 {
			t.Fatalf("%d leases after all were stopped", n)
		}
	})
}

func cutID(serverID string) (node, incarnation string, ok bool) {
	for i := range serverID {
		if serverID[i] == '/' {
			return serverID[:i], serverID[i+1:], true
		}
	}
	return serverID, "", false
}

// TestSnapshotGoesToAnEmptyNode adds a node after the log was cut, so that it needs a
// snapshot. It must also have the renewals from before and after the snapshot.
func TestSnapshotGoesToAnEmptyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1")
		l := c.leader().Store
		epochs := fill(t, l, 30)
		trail(t, l, 1)
		must(t, l.Snapshot())
		for i, e := range epochs {
			propose(t, l, renew(e, uint64(50+i)))
		}
		n2 := c.open("n2")
		must(t, l.AddNonvoter(n2.id, "n2"))
		c.same()
		if n2.restored.Load() != 1 {
			t.Fatalf("restored %d times", n2.restored.Load())
		}
		must(t, l.AddVoter(n2.id, "n2"))
		servers, err := l.Servers()
		if err != nil || len(servers) != 2 || !servers[1].Voter || servers[1].Addr != "n2" {
			t.Fatalf("servers %+v, %v", servers, err)
		}
		c.stop("n2")
		n2 = c.open("n2")
		c.same()
		must(t, c.leader().Remove(n2.id))
	})
}

// TestInstallationCutShort: the process dies after the snapshot was installed, and
// before Raft has removed the log that it replaces.
func TestInstallationCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		fill(t, c.leader().Store, 5)
		if c.leader().id == c.nodes["n3"].id {
			must(t, c.leader().Transfer(c.nodes["n1"].id))
		}
		c.same()
		c.stop("n3")
		putBack := storetest.CopyOf(t, c.path("n3"), raftlog.FileName)
		l := c.leader()
		fill(t, l.Store, 30)
		trail(t, l.Store, 1)
		must(t, l.Snapshot())
		n3 := c.open("n3")
		c.same()
		if n3.restored.Load() != 1 {
			t.Fatalf("restored %d times", n3.restored.Load())
		}
		c.stop("n3")
		putBack()
		d, err := datadir.Open(c.path("n3"), "n3")
		must(t, err)
		if first, last := d.Log().Bounds(); last != 0 {
			t.Fatalf("entries %d to %d were left beside the snapshot", first, last)
		}
		must(t, d.Close())
		c.open("n3")
		c.same()
		propose(t, c.leader().Store, grant("later"))
		c.same()
	})
}

func TestForeignSnapshotIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := openSingle(t, t.TempDir())
		propose(t, source, &registry.Serve{Term: source.Term(), ClusterID: "c1"})
		path := newestState(t, source)

		target := openSingle(t, t.TempDir(), func(c *Config) {
			c.OnFatal = func(err error) { t.Errorf("fatal: %v", err) }
		})
		epoch := propose(t, target, grant("mine")).Results[0].Lease.Epoch
		must(t, target.cfg.Dir.SetCluster("c2"))
		f, err := os.Open(path)
		must(t, err)
		if err := target.machine.Restore(f); err == nil {
			t.Fatal("took the state of another cluster")
		}
		if list := leases(target); len(list) != 1 || list[0].Epoch != epoch {
			t.Fatalf("leases are now %+v", list)
		}
		must(t, f.Close())
		must(t, source.Close())
		must(t, target.Close())
	})
}

// newestState takes a snapshot and returns the path of its content.
func newestState(t *testing.T, s *Store) string {
	t.Helper()
	must(t, s.Snapshot())
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		t.Fatalf("snapshots %v, %v", list, err)
	}
	return filepath.Join(s.cfg.Dir.Path(), snapshots.DirName, list[0].ID, "state.bin")
}

// TestLeadershipIsToldWithItsTerm disconnects the leader and connects it again, many
// times. Each node must be told in which terms it gained and lost the leadership, and
// at last whether it leads now.
func TestLeadershipIsToldWithItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		for round := range 6 {
			l := c.leader()
			name, _, _ := cutID(l.id)
			term := l.Term()
			c.connect(name, false)
			backoff.Sleep(t.Context(), 3*time.Second)
			if got := <-l.Leadership(); got.Leading || got.Term < term {
				t.Fatalf("round %d: deposed leader of term %d was told %+v", round, term, got)
			}
			next := c.leader()
			if got := <-next.Leadership(); !got.Leading || got.Term != next.Term() || got.Term <= term {
				t.Fatalf("round %d: leader of term %d was told %+v", round, next.Term(), got)
			}
			if id, addr := next.Leader(); id != next.id || addr == "" {
				t.Fatalf("leader is %q at %q", id, addr)
			}
			c.connect(name, true)
			propose(t, c.leader().Store, grant(fmt.Sprint("round ", round)))
		}
		c.same()
	})
}

// TestAnEarlyElectionIsTold: a node with the only vote may be elected before an
// observer of its Raft is registered.
func TestAnEarlyElectionIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, t.TempDir())
		late := newLeadershipNotifier(nil)
		late.observe(s.raft)
		select {
		case got := <-late.ch:
			if !got.Leading || got.Term != s.Term() {
				t.Errorf("the leader of term %d was told %+v", s.Term(), got)
			}
		default:
			t.Error("nobody was told of the election")
		}
		must(t, s.Close())
	})
}

// askUnchecked is the part of Transfer that a voter meets if it fails after the checks.
func (m *member) askUnchecked(to *member) error {
	return m.transfers.Run(m.raft, raft.ServerID(to.id), to.transport.LocalAddr(), m.timing.TransferTimeout(), m.raftStopped)
}

// TestAFailedTransferLeavesALeaderThatWrites: hashicorp/raft refuses all entries after
// two transfers to a server that does not answer. So a second transfer to it is not
// started before the next election.
func TestAFailedTransferLeavesALeaderThatWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		leader, away := c.leader(), c.follower()
		name, _, _ := cutID(away.id)
		c.connect(name, false)
		propose(t, leader.Store, grant("a"))
		backoff.Sleep(t.Context(), time.Minute) // now Raft waits long between two attempts to reach the server
		propose(t, leader.Store, grant("b"))
		if err := leader.askUnchecked(away); err == nil || errors.Is(err, ErrAsked) {
			t.Errorf("to a node that is cut off: %v", err)
		}
		for range 2 {
			if err := leader.askUnchecked(away); !errors.Is(err, ErrAsked) {
				t.Errorf("to the same once more: %v", err)
			}
			backoff.Sleep(t.Context(), time.Second)
			propose(t, leader.Store, grant("c"))
		}
		c.connect(name, true)
		c.same()
		must(t, leader.Transfer(c.other(leader, away).id))
		must(t, c.leader().Transfer(leader.id))
		must(t, c.leader().Transfer(away.id)) // in a new term
	})
}

// TestTransferFollowsAFailedOne: Raft reports a timeout while its request to the frozen
// voter is still open, and refuses other transfers until then.
func TestTransferFollowsAFailedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		c.same()
		leader, frozen := c.leader(), c.follower()
		_, late := raft.NewInmemTransport("")
		leader.transport.Connect(frozen.transport.LocalAddr(), late)
		go func() {
			for {
				select {
				case rpc := <-late.Consumer():
					time.AfterFunc(ElectionTimeout(1.5), func() { rpc.Respond(nil, os.ErrDeadlineExceeded) })
				case <-t.Context().Done():
					return
				}
			}
		}()
		if err := leader.askUnchecked(frozen); err == nil {
			t.Fatal("a frozen voter took over")
		}
		must(t, leader.Transfer(c.other(leader, frozen).id))
	})
}

// TestNoQuorumIsIndeterminate: the result of an entry is ErrIndeterminate if its leader
// was disconnected.
func TestNoQuorumIsIndeterminate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		name, _, _ := cutID(l.id)
		c.connect(name, false)
		started := time.Now()
		_, err := l.Propose(entry(grant("a"))).Wait()
		if !isIndeterminate(err) || time.Since(started) > 2*time.Second {
			t.Fatalf("got %v after %s", err, time.Since(started))
		}
		if _, err := l.Propose(entry(grant("b"))).Wait(); !isNotLeader(err) {
			t.Fatalf("got %v", err)
		}
		c.connect(name, true)
		c.same()
	})
}
