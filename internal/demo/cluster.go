package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
)

const (
	nodeCount = 3
	anyPort   = "127.0.0.1:0"
)

var errEnded = errors.New("the demo has ended")

// cluster is the nodes of the demo.
type cluster struct {
	cfg     Config
	members []*member

	mu     sync.Mutex // serialises starts and kills; guards closed and the members' addresses
	closed bool
}

// member is one node, over all its runs.
type member struct {
	id    string
	addrs addresses               // of the last run
	run   atomic.Pointer[nodeRun] // the last run; nil before the first
}

type addresses struct{ http, raft, gossip string }

var anyAddresses = addresses{anyPort, anyPort, anyPort}

// nodeRun is a node from one start to its end.
type nodeRun struct {
	node    *node.Node
	started time.Time
	alive   context.Context // ends as soon as the node is killed
	cutOff  context.CancelFunc
	done    chan struct{} // closed when the node has closed its files and ports
}

func newCluster(cfg Config) *cluster {
	c := &cluster{cfg: cfg}
	for i := range nodeCount {
		c.members = append(c.members, &member{id: fmt.Sprintf("n%d", i+1), addrs: anyAddresses})
	}
	return c
}

// find returns the member with this id, or nil.
func (c *cluster) find(id string) *member {
	for _, m := range c.members {
		if m.id == id {
			return m
		}
	}
	return nil
}

// running returns the current run, or nil if the node does not run.
func (m *member) running() *nodeRun {
	if run := m.run.Load(); run != nil && run.alive.Err() == nil {
		return run
	}
	return nil
}

// longestRunning returns the run that began first, or nil if no node runs. The choice
// changes only when that node ends, and avoids a revived node that is still catching up.
func (c *cluster) longestRunning() *nodeRun {
	var oldest *nodeRun
	for _, m := range c.members {
		if run := m.running(); run != nil && (oldest == nil || run.started.Before(oldest.started)) {
			oldest = run
		}
	}
	return oldest
}

// start starts all nodes and waits until they are ready.
func (c *cluster) start(ctx context.Context) error {
	for _, m := range c.members {
		if err := c.revive(m); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		if err := m.run.Load().node.Ready(ctx); err != nil {
			return fmt.Errorf("wait for %s: %w", m.id, err)
		}
	}
	return nil
}

// revive starts a node from its data directory, unless it runs.
func (c *cluster) revive(m *member) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errEnded
	}
	if m.running() != nil {
		return nil
	}
	n, err := c.openNode(m, m.addrs)
	if err != nil { // another program may have taken a port meanwhile
		n, err = c.openNode(m, anyAddresses)
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", m.id, err)
	}
	run := &nodeRun{node: n, started: time.Now(), done: make(chan struct{})}
	run.alive, run.cutOff = context.WithCancel(context.Background())
	m.run.Store(run)
	go func() {
		defer close(run.done)
		defer run.cutOff()
		if err := n.Run(context.Background()); err != nil && run.alive.Err() == nil {
			c.cfg.Logger.Error("a node of the demo has stopped", "node", m.id, "error", err)
		}
	}()
	return nil
}

// openNode opens a node, and notes in m which addresses it has bound.
func (c *cluster) openNode(m *member, at addresses) (*node.Node, error) {
	var join []string
	for _, other := range c.members {
		if other != m && other.addrs != anyAddresses {
			join = append(join, other.addrs.gossip)
		}
	}
	frontURL := "http://" + c.cfg.Listener.Addr().String()
	network := &recordingNetwork{}
	n, err := node.Open(config.Config{
		NodeID: m.id, DataDir: filepath.Join(c.cfg.DataDir, m.id),
		HTTPAddr: at.http, RaftAddr: at.raft, GossipAddr: at.gossip, Join: join, Network: network,
		BootstrapExpect: nodeCount,
		DeadNodeAfter:   365 * 24 * time.Hour, // a killed node stays a member
		// The third of the eight sensors that falls silent within a minute is held.
		Protection:   []config.Protection{{Service: "sensor", Threshold: 0.3, MinPopulation: 4}},
		Notify:       []receivers.Spec{alertReceiver(frontURL)},
		DashboardURL: frontURL,
		Demo:         true,
		Security:     config.Security{Insecure: c.cfg.Insecure},
		Version:      c.cfg.Version,
		Logger:       c.cfg.Logger.With("node", m.id),
	})
	if err != nil {
		return nil, err
	}
	m.addrs = addresses{http: n.HTTPAddr(), raft: network.bound, gossip: n.GossipAddr()}
	return n, nil
}

// kill ends a node without a handover or a goodbye.
func (c *cluster) kill(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	killMembers(m)
}

// close kills all nodes for good. Their data is not used again.
func (c *cluster) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	killMembers(c.members...)
}

func killMembers(members ...*member) {
	var kills sync.WaitGroup
	for _, m := range members {
		if run := m.run.Load(); run != nil {
			kills.Go(func() {
				run.cutOff()
				run.node.Kill()
				<-run.done
			})
		}
	}
	kills.Wait()
}

// recordingNetwork is TCP that remembers the address of its listener.
type recordingNetwork struct {
	peer.TCP
	bound string
}

func (n *recordingNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.TCP.Listen(addr)
	if err == nil {
		n.bound = l.Addr().String()
	}
	return l, err
}
