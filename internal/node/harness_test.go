package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip/gossiptest"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/leader"
	"github.com/rollcall/rollcall/internal/peer/peertest"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

// cluster runs whole nodes in virtual time (a synctest bubble): with real Raft, real
// files, and the real API over connections in memory.
type cluster struct {
	t            *testing.T
	peers        *peertest.Memory
	gossip       *gossiptest.Memory
	dir          string
	client       *http.Client
	nodes        map[string]*runningNode
	readyTimeout time.Duration // how long awaitReady and awaitLeader wait; a minute
	minRules     uint32        // of the nodes that start from now on, see allowPreviousRules
	maxAttempts  int           // likewise, unless it is 0

	conditions *conditions // nil: a perfect network, fast disks, no pauses

	responseLoss atomic.Pointer[responseLoss] // nil unless that fault is active
}

// runningNode is one started node.
type runningNode struct {
	*Node
	name string // node id
	host string // its IP address
	stop context.CancelFunc
	done chan error
	disk gate // every call to the disk passes it
	tick gate // every tick of the judge passes it

	conditions *conditions

	diskNearlyFull atomic.Bool   // 1/64 of the disk is free, and at most 16 MiB
	diskSize       atomic.Uint64 // in bytes; 0: 100 GiB
	diskFull       atomic.Bool   // nothing is free: writes fail
	writeDelay     atomic.Int64  // how long each sync of the log, the term or a vote takes, in nanoseconds
}

func (r *runningNode) countVoters() int { return len(r.raftStatus.voters()) }

func (r *runningNode) isVoter(server string) bool {
	return slices.Contains(r.raftStatus.voters(), server)
}

// diskSpace returns the free space that the node sees.
func (r *runningNode) diskSpace() (free, size uint64, err error) {
	size = cmp.Or(r.diskSize.Load(), 100<<30)
	if r.diskNearlyFull.Load() {
		return min(size/64, 16<<20), size, nil
	}
	if r.diskSize.Load() != 0 { // state.db, the log and the snapshot
		space, _ := r.store.StateSpace()
		return size - min(size, 3*space.Used), size, nil
	}
	return size / 2, size, nil
}

// runInBubble runs f with an empty cluster in virtual time, and stops all nodes after it.
func runInBubble(t *testing.T, f func(c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			t: t, peers: peertest.NewMemory(), gossip: gossiptest.NewMemory(),
			dir: t.TempDir(), nodes: make(map[string]*runningNode), readyTimeout: time.Minute,
		}
		dial := c.peers.Host(clientHost)
		transport := &http.Transport{
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return dial.Dial(ctx, addr) },
		}
		c.client = &http.Client{Transport: transport, Timeout: 20 * time.Second}
		defer func() { // also if f ended by t.Fatal
			for _, r := range c.nodes {
				r.disk.open()
				r.tick.open()
				r.stopAndCheck(t)
			}
			transport.CloseIdleConnections()
			sleep(5 * time.Minute) // memberlist ends its last probes by time, after up to 8 of its intervals
		}()
		f(c)
	})
}

const clientHost = "10.0.9.9"

// Tests name a variable leader, which hides the package.
const (
	checkEvery = leader.CheckEvery
	maxDecided = leader.MaxOverdue
)

// sleep waits for a time that is virtual in a bubble.
func sleep(d time.Duration) { <-time.After(d) }

func testHost(i int) string   { return fmt.Sprintf("10.0.0.%d", i) }
func testNodeID(i int) string { return fmt.Sprintf("n%d", i) }

// startNode starts node i at its usual address. expect is BootstrapExpect.
func (c *cluster) startNode(i, expect int) *runningNode {
	return c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: expect})
}

// startFirstNode bootstraps a cluster of n1 alone, and restarts n1 with settings that admit others.
func (c *cluster) startFirstNode() *runningNode {
	c.t.Helper()
	alone := c.startNodeAt("n1", testHost(1), config.Config{Join: []string{}})
	ctx, cancel := context.WithTimeout(c.t.Context(), c.readyTimeout)
	defer cancel()
	if err := alone.Ready(ctx); err != nil {
		c.t.Fatal(err)
	}

	alone.stopAndCheck(c.t)
	return c.startNode(1, 0)
}

func (c *cluster) startNodeAt(name, host string, cfg config.Config) *runningNode {
	c.t.Helper()
	return c.startNodeWith(name, host, cfg, options{})
}

func (c *cluster) startNodeWith(name, host string, cfg config.Config, opts options) *runningNode {
	c.t.Helper()
	cfg.NodeID, cfg.DataDir, cfg.Advertise = name, filepath.Join(c.dir, name), host
	cfg.RaftAddr, cfg.GossipAddr = host+":7701", host+":7702"
	cfg.GossipTransport = c.conditions.delayGossip(host, c.gossip.Transport(host+":7702"))
	if cfg.Network == nil {
		cfg.Network = c.peers.Host(host)
	}
	if cfg.Join == nil {
		cfg.Join = []string{"10.0.0.1:7702", "10.0.0.2:7702", "10.0.0.3:7702"}
	}
	if os.Getenv("ROLLCALL_TEST_LOG") != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", name)
	}
	r := &runningNode{name: name, host: host, done: make(chan error, 1), conditions: c.conditions}
	opts.beforeTick = func() { r.tick.wait(); c.conditions.awaitRunning(host) }
	opts.minRules = c.minRules
	if c.maxAttempts != 0 {
		cfg.Mail.MaxAttempts = c.maxAttempts
	}
	if opts.freeSpace == nil {
		opts.freeSpace = r.diskSpace
	}
	if c.conditions != nil {
		r.writeDelay.Store(int64(c.conditions.sync))
	}
	n := c.openNode(host, cfg, opts)
	var ctx context.Context
	ctx, r.stop = context.WithCancel(context.Background())
	r.Node = n
	n.dir.Inject(func(op string) error {
		c.responseLoss.Load().beforeDiskCall(r, op)
		return r.beforeDiskCall(op)
	})
	go func() { r.done <- n.Run(ctx) }()
	c.nodes[name] = r
	return r
}

// openNode opens a node. It tries again for a minute while a killed node still holds
// the files or ports.
func (c *cluster) openNode(host string, cfg config.Config, opts options) *Node {
	c.t.Helper()
	cfg.Security.Insecure = true // the addresses in memory are not on loopback
	given := cfg.HTTPListener
	for tries := 0; ; tries++ {
		if given == nil {
			listener, err := c.peers.Host(host).Listen(host + ":7700")
			if err != nil {
				c.t.Fatal(err)
			}
			cfg.HTTPListener = listener
		}
		n, err := open(cfg, opts)
		if err == nil {
			return n
		}
		held := errors.Is(err, datadir.ErrInUse) || strings.Contains(err.Error(), "in use")
		if !held || given != nil || tries == 60 {
			c.t.Fatalf("open %s: %v", cfg.NodeID, err)
		}
		sleep(time.Second)
	}
}

// syncsOf says how many syncs the writes take that Raft waits for.
var syncsOf = map[string]time.Duration{"log append": 1, "stable store": 2, "log clear": 2, "create journal": 3}

// beforeDiskCall is called before each call to the disk. Only calls for the log wait at
// the gate: others hold locks, and synctest does not count a goroutine that waits for a
// lock as blocked.
func (r *runningNode) beforeDiskCall(op string) error {
	if r.diskFull.Load() && !strings.HasSuffix(op, " read") {
		return &fs.PathError{Op: "write", Path: op, Err: syscall.ENOSPC}
	}
	if strings.HasPrefix(op, "log ") || syncsOf[op] > 0 {
		r.disk.wait()
	}
	if lag := syncsOf[op] * time.Duration(r.writeDelay.Load()); syncsOf[op] > 0 && r.store.Term() > 0 { // a bootstrap holds a lock
		if lag > 0 {
			sleep(lag)
		}
		r.conditions.awaitRunning(r.host)
	}
	return nil
}

// stopAndCheck stops a node gracefully, and reports an error if that fails.
func (r *runningNode) stopAndCheck(t *testing.T) {
	t.Helper()
	r.stop()
	if err := <-r.done; err != nil && !errors.Is(err, errKilled) {
		t.Errorf("stop %s: %v", r.name, err)
	}
	r.done <- nil
}

var errKilled = errors.New("killed by the test")

// killNode ends a node without letting it tell the others: it cuts the network first.
func (c *cluster) killNode(r *runningNode) {
	c.isolateNode(r)
	r.stopWithError(errKilled)
	<-r.done
	delete(c.nodes, r.name)
	c.reconnectNode(r)
}

func (c *cluster) isolateNode(r *runningNode) {
	for _, o := range c.nodes {
		if o != r {
			c.cutLink(r, o)
		}
	}
}

func (c *cluster) reconnectNode(r *runningNode) {
	for _, o := range c.nodes {
		if o != r {
			c.healLink(r, o)
		}
	}
}

func (c *cluster) cutLink(a, b *runningNode) {
	c.peers.Cut(a.host, b.host)
	c.gossip.Cut(a.host+":7702", b.host+":7702")
}

func (c *cluster) cutLinkOneWay(from, to *runningNode) {
	c.peers.CutOneWay(from.host, to.host)
	c.gossip.CutOneWay(from.host+":7702", to.host+":7702")
}

func (c *cluster) healLink(a, b *runningNode) {
	c.peers.Heal(a.host, b.host)
	c.gossip.Heal(a.host+":7702", b.host+":7702")
}

// startThreeNodes starts three nodes and waits until all are ready.
func (c *cluster) startThreeNodes() {
	c.t.Helper()
	for i := 1; i <= 3; i++ {
		c.startNode(i, 3)
	}
	c.awaitReady()
}

func (c *cluster) awaitReady() {
	c.t.Helper()
	for _, r := range c.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), c.readyTimeout)
		if err := r.Ready(ctx); err != nil {
			c.t.Fatalf("%s: %v", r.name, err)
		}
		cancel()
	}
}

// awaitLeader waits for a node that serves.
func (c *cluster) awaitLeader() *runningNode {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < c.readyTimeout; sleep(10 * time.Millisecond) {
		for _, r := range c.nodes {
			if r.terms.Serving() != 0 && r.store.IsLeader() {
				return r
			}
		}
	}
	c.t.Fatalf("no leader serves within %v", c.readyTimeout)
	return nil
}

func (c *cluster) anyFollower() *runningNode {
	leader := c.awaitLeader()
	for _, r := range c.nodes {
		if r != leader {
			return r
		}
	}
	c.t.Fatal("there is no follower")
	return nil
}

// answer is the HTTP answer of a node.
type answer struct {
	status int
	header http.Header
	body   []byte
}

func (a answer) decodeInto(t *testing.T, v any) {
	t.Helper()
	if err := json.Unmarshal(a.body, v); err != nil {
		t.Fatalf("answer %d %s: %v", a.status, a.body, err)
	}
}

func (c *cluster) sendRequest(r *runningNode, method, path string, body any) (answer, error) {
	return c.sendRequestTo(r.host, method, path, body)
}

// sendRequestTo sends a request. The headers are names and values in turn.
func (c *cluster) sendRequestTo(host, method, path string, body any, header ...string) (answer, error) {
	var reader io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			c.t.Fatal(err)
		}
		reader = bytes.NewReader(b)
	}
	req, err := http.NewRequest(method, "http://"+host+":7700"+path, reader)
	if err != nil {
		c.t.Fatal(err)
	}
	if body != nil {
		req.Header.Set("Content-Type", wire.TypeJSON)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return answer{resp.StatusCode, resp.Header, b}, err
}

// mustRequest sends a request and fails the test unless the answer has this status.
func (c *cluster) mustRequest(r *runningNode, method, path string, body any, status int) answer {
	c.t.Helper()
	a, err := c.sendRequest(r, method, path, body)
	if err != nil {
		c.t.Fatalf("%s %s on %s: %v", method, path, r.name, err)
	}
	if a.status != status {
		c.t.Fatalf("%s %s on %s: %d %s, want %d", method, path, r.name, a.status, a.body, status)
	}
	return a
}

func (c *cluster) grantLease(r *runningNode, id string, ttl time.Duration) wire.Grant {
	c.t.Helper()
	var g wire.Grant
	c.mustRequest(r, "PUT", "/v1/leases/"+id, wire.Registration{Service: "web", TTLMS: ttl.Milliseconds()}, 201).decodeInto(c.t, &g)
	return g
}

// renewLease sends one heartbeat until it is acknowledged, as a client would.
func (c *cluster) renewLease(r *runningNode, id string, epoch, seq uint64) wire.Renewed {
	c.t.Helper()
	for range 100 {
		a, err := c.sendRequest(r, "POST", "/v1/leases/"+id+"/heartbeat", wire.Heartbeat{Epoch: epoch, Seq: seq})
		switch {
		case err == nil && a.status == 200:
			var got wire.Renewed
			a.decodeInto(c.t, &got)
			return got
		case err == nil && a.status != 503:
			c.t.Fatalf("heartbeat of %s: %d %s", id, a.status, a.body)
		}
		sleep(20 * time.Millisecond)
	}
	c.t.Fatalf("heartbeat of %s: no acknowledgement", id)
	return wire.Renewed{}
}

func (c *cluster) readLease(r *runningNode, id string) wire.Lease {
	c.t.Helper()
	var l wire.Lease
	c.mustRequest(r, "GET", "/v1/leases/"+id, nil, 200).decodeInto(c.t, &l)
	return l
}

// gate lets a test block or delay goroutines of a node.
type gate struct {
	mu    sync.Mutex
	shut  chan struct{} // nil while the gate is open; closed when it opens again
	delay time.Duration // for each goroutine that passes
}

func (g *gate) wait() {
	g.mu.Lock()
	shut, delay := g.shut, g.delay
	g.mu.Unlock()
	if delay > 0 {
		sleep(delay)
	}
	if shut != nil {
		<-shut
	}
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut == nil {
		g.shut = make(chan struct{})
	}
}

func (g *gate) setDelay(delay time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.delay = delay
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut != nil {
		close(g.shut)
	}
	g.shut, g.delay = nil, 0
}
