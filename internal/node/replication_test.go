package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/peer/peertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

// TestAReturnedNodeCountsAtOnce: Raft by itself may wait up to 10 s before it sends entries
// to a node that is back. If another node failed in that time, there would be no majority.
func TestAReturnedNodeCountsAtOnce(t *testing.T) {
	absences := []time.Duration{20 * time.Second, 23 * time.Second, 26 * time.Second, 29 * time.Second}
	if !testenv.Full() {
		absences = absences[:1]
	}
	for _, away := range absences {
		runInBubble(t, func(c *cluster) {
			c.startThreeNodes()
			leader := c.awaitLeader()
			first := c.anyFollower()
			c.killNode(first)
			sleep(away)
			back := time.Now()
			c.startNodeAt(first.name, first.host, config.Config{BootstrapExpect: 3})
			sleep(500 * time.Millisecond)
			for _, r := range c.nodes {
				if r != leader && r.name != first.name {
					c.killNode(r)
				}
			}
			for {
				a, err := c.sendRequest(leader, "PUT", "/v1/leases/x", wire.Registration{})
				if err == nil && a.status == 201 {
					break
				}
				if time.Since(back) > 3*time.Second {
					c.t.Fatalf("away for %v: nothing is committed %v after two of three are there", away, time.Since(back))
				}
				sleep(50 * time.Millisecond)
			}
		})
	}
}

// hungPeer is a network with a peer that accepts connections and never answers.
type hungPeer struct{ net.Listener }

func (hungPeer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	return near, nil
}

// TestAHungPeerIsNotWaitedForToLead: Raft accepts no entries while it waits.
func TestAHungPeerIsNotWaitedForToLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const patience = 300 * time.Millisecond
		listener, err := peertest.NewMemory().Host("10.0.0.1").Listen("10.0.0.1:7701")
		if err != nil {
			t.Fatal(err)
		}
		transport := raft.NewNetworkTransport(hungPeer{listener}, 1, 5*time.Second, io.Discard)
		r := newReplication(transport, nil, patience)
		began := time.Now()
		err = r.TimeoutNow("n2", "10.0.0.2:7701", &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{})
		if !errors.Is(err, errNoTakeover) || time.Since(began) != patience {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		sleep(10 * time.Second) // the transport's own time-out ends the call
		if err := transport.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestReplicationGivesUp: an attempt ends with the leadership in which it began, and does not
// wait for ever for a peer that is gone.
func TestReplicationGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var term atomic.Uint64
		r := newReplication(nil, func(asked uint64) bool { return term.Load() == asked }, 0)
		term.Store(7)
		var back atomic.Bool
		send := func() error {
			if back.Load() {
				return nil
			}
			return io.EOF
		}
		began := time.Now()
		if r.retry(7, send) == nil || time.Since(began) > replicationWait+replicationRetry {
			t.Errorf("nobody answered; it took %v", time.Since(began))
		}
		time.AfterFunc(time.Second, func() { term.Store(8) })
		began = time.Now()
		if r.retry(7, send) == nil || time.Since(began) > time.Second+replicationRetry {
			t.Errorf("another term began; it took %v", time.Since(began))
		}
		time.AfterFunc(time.Second-time.Millisecond, func() { back.Store(true) })
		began = time.Now()
		if r.retry(8, send) != nil || time.Since(began) != time.Second {
			t.Errorf("it answered; it took %v", time.Since(began))
		}
	})
	for _, args := range []*raft.AppendEntriesRequest{{PrevLogEntry: 1}, {LeaderCommitIndex: 1}, {Entries: []*raft.Log{{}}}} {
		if isHeartbeat(args) {
			t.Errorf("%+v is taken for a heartbeat", args)
		}
	}
}

// slowLink is a host's network with a limited number of bytes a second in each direction,
// for all connections together.
type slowLink struct {
	peer.Network
	perSecond   int
	sent, heard limiter
}

// limiter delays bytes so that no more than a given number pass each second.
type limiter struct {
	mu   sync.Mutex
	free time.Time
}

func (l *limiter) carry(n, perSecond int) {
	l.mu.Lock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(n) * time.Second / time.Duration(perSecond))
	wait := time.Until(l.free)
	l.mu.Unlock()
	sleep(wait)
}

func (l *slowLink) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := l.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &slowConn{conn, l}, nil
}

func (l *slowLink) Listen(addr string) (net.Listener, error) {
	listener, err := l.Network.Listen(addr)
	return &slowListener{listener, l}, err
}

type slowListener struct {
	net.Listener
	link *slowLink
}

func (l *slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{conn, l.link}, nil
}

type slowConn struct {
	net.Conn
	link *slowLink
}

func (c *slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 16<<10)])
	c.link.heard.carry(n, c.link.perSecond)
	return n, err
}

func (c *slowConn) Write(p []byte) (int, error) {
	c.link.sent.carry(len(p), c.link.perSecond)
	return c.Conn.Write(p)
}

// sendMail appends batches of messages to the leader's log, of 1 MB each, as the collector
// makes them.
func (c *cluster) sendMail(batches int) {
	c.t.Helper()
	leader, body := c.awaitLeader(), make([]byte, 60_000)
	for batch := range batches {
		e := registry.Entry{Wall: time.Now().UnixMilli(), Proposer: leader.name}
		for i := range 16 {
			send := &registry.Send{NS: "default", ID: fmt.Sprint("m", batch/10), TTL: 3_600_000, Body: mail.Body{Data: body}}
			binary.BigEndian.PutUint64(send.Message[8:], uint64(batch*16+i+1))
			e.Commands = append(e.Commands, send)
		}
		if _, err := leader.store.Propose(e.Append(nil)).Wait(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// TestANodeCatchesUpOverASlowLink: 40 MB of large entries arrive at 2 MB/s, although a
// request times out after 5 s.
func TestANodeCatchesUpOverASlowLink(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		away := c.anyFollower()
		sleep(time.Second)
		c.killNode(away)
		c.sendMail(40)
		last := c.awaitLeader().store.Applied()
		back := c.startNodeAt(away.name, away.host, config.Config{
			BootstrapExpect: 3, Network: &slowLink{Network: c.peers.Host(away.host), perSecond: 2_000_000},
		})
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := back.store.AwaitIndex(ctx, last); err != nil {
			t.Errorf("%d of %d entries after a minute: %v", back.store.Applied(), last, err)
		}
	})
}

// number returns i for the node testNodeID(i).
func number(r *runningNode) (i int) {
	_, _ = fmt.Sscanf(r.name, "n%d", &i)
	return i
}

// TestAnElectionDoesNotWaitForASnapshotOnItsWay: the leader is lost while a node gets a
// snapshot over a slow link, and only with the vote of that node is there another leader.
func TestAnElectionDoesNotWaitForASnapshotOnItsWay(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		away := c.anyFollower()
		sleep(time.Second)
		c.killNode(away)
		c.sendMail(20)
		leader := c.awaitLeader()
		for range 600 { // more entries than a log always keeps
			if _, err := leader.store.Propose((&registry.Entry{Wall: time.Now().UnixMilli(), Proposer: leader.name}).Append(nil)).Wait(); err != nil {
				t.Fatal(err)
			}
		}
		if err := leader.store.Snapshot(); err != nil {
			t.Fatal(err)
		}
		back := c.startNodeAt(away.name, away.host, config.Config{
			BootstrapExpect: 3, Network: &slowLink{Network: c.peers.Host(away.host), perSecond: 1_000_000},
		})
		arriving := func() bool {
			names, err := filepath.Glob(filepath.Join(c.dataDir(back.name), "snapshots", "*.tmp"))
			return err == nil && len(names) > 0
		}
		for began := time.Now(); !arriving(); sleep(100 * time.Millisecond) {
			if time.Since(began) > 10*time.Second {
				t.Fatal("no snapshot is on its way")
			}
		}
		sleep(5 * time.Second)
		if !arriving() {
			t.Fatal("the snapshot has arrived already: the test says nothing")
		}
		lost := time.Now()
		c.isolateNode(leader) // its connections stay open, but carry nothing
		next := c.nodes[testNodeID(6-number(leader)-number(back))]
		for !next.store.IsLeader() {
			if sleep(10 * time.Millisecond); time.Since(lost) > 5*time.Second {
				t.Fatal("nobody was elected in 5 s")
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		if err := back.store.AwaitIndex(ctx, next.store.Applied()); err != nil {
			t.Errorf("%d of %d entries after 2 minutes: %v", back.store.Applied(), next.store.Applied(), err)
		}
	})
}
