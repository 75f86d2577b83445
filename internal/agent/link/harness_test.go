package link

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/gossip/gossiptest"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer/peertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry/core"
)

const testTTL = 6 * time.Second

// cluster runs whole nodes in virtual time, over a network in memory.
type cluster struct {
	t      *testing.T
	peers  *peertest.Memory
	gossip *gossiptest.Memory
	hosts  []string
	nodes  []*node.Node
	admin  *clientsdk.Client
	agents int
}

func inCluster(t *testing.T, size int, cfg config.Config, f func(t *testing.T, c *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { sleep(time.Minute) }) // memberlist ends its last probes by time
		c := &cluster{t: t, peers: peertest.NewMemory(), gossip: gossiptest.NewMemory()}
		for i := range size {
			c.hosts = append(c.hosts, fmt.Sprint("10.0.0.", i+1))
			cfg.Join = append(cfg.Join, c.hosts[i]+":7702")
		}
		for i, host := range c.hosts {
			cfg.NodeID, cfg.DataDir, cfg.Throwaway, cfg.BootstrapExpect = fmt.Sprint("n", i+1), t.TempDir(), true, size
			cfg.Advertise, cfg.RaftAddr, cfg.GossipAddr = host, host+":7701", host+":7702"
			cfg.Network, cfg.GossipTransport = c.peers.Host(host), c.gossip.Transport(cfg.GossipAddr)
			cfg.Security.Insecure = true
			cfg.HTTPListener = must(cfg.Network.Listen(host + ":7700"))
			n := must(node.Open(cfg))
			ctx, stop := context.WithCancel(context.Background())
			done := make(chan error)
			go func() { done <- n.Run(ctx) }()
			t.Cleanup(func() {
				stop()
				if err := <-done; err != nil {
					t.Errorf("stop %s: %v", host, err)
				}
			})
			c.nodes = append(c.nodes, n)
		}
		c.admin = c.client("10.0.9.9", nil)
		eventually(t, time.Minute, "the cluster takes agents", func() bool {
			state, err := admin.New(c.admin).Cluster(t.Context())
			return err == nil && state.RulesLevel >= core.MinServingRules
		})
		f(t, c)
	})
}

func (c *cluster) client(host string, wrap func(http.RoundTripper) http.RoundTripper) *clientsdk.Client {
	network := c.peers.Host(host)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return network.Dial(ctx, addr) }}
	client := must(clientsdk.New(clientsdk.Config{Endpoints: c.hosts, Transport: transport, WrapTransport: wrap, Logger: slog.New(slog.DiscardHandler)}))
	c.t.Cleanup(func() { client.Close(); transport.CloseIdleConnections() })
	return client
}

// state returns the state of a live lease, or "".
func (c *cluster) state(id string) string {
	l, err := c.admin.Lease(c.t.Context(), id, clientsdk.Linearizable)
	if err != nil || l.Certificate != nil {
		return ""
	}
	return l.State
}

func (c *cluster) epoch(id string) uint64 {
	return must(c.admin.Lease(c.t.Context(), id, clientsdk.Linearizable)).Epoch
}

func (c *cluster) awaitState(id, state string, within time.Duration) {
	c.t.Helper()
	eventually(c.t, within, fmt.Sprintf("%s has the state %q", id, state), func() bool { return c.state(id) == state })
}

// grant registers a service that belongs to no agent.
func (c *cluster) grant(id string) (g *wire.Grant) {
	reg := wire.Registration{Service: "other", Address: "192.0.2.1", TTLMS: time.Hour.Milliseconds()}
	eventually(c.t, time.Minute, "a grant", func() bool {
		g, _ = c.admin.Grant(c.t.Context(), id, reg, clientsdk.GrantOptions{Key: id})
		return g != nil
	})
	return g
}

// agent is a Link with a store of records, a mirror of the catalog, and a proxy.
type agent struct {
	*Link
	c       *cluster
	host    string
	config  Config
	stopFor func(cause error)
	ended   chan error

	mu       sync.Mutex // guards the fields below
	snapshot catalog.Snapshot
	changed  chan struct{}
	leases   map[string]wire.CatalogLease // of the catalog
	applied  wire.Catalog
	listings int
	requests []request
	filter   func(request) error // returns the *wire.Problem or failure of a request, or nil to pass it on
	lines    bytes.Buffer
}

type request struct{ method, host, path, query, body string }

func (r request) isCopy() bool { return strings.HasPrefix(r.path, wire.PathCatalogNodes) }

// newAgent prepares an agent with passing services.
func (c *cluster) newAgent(name string, services ...string) *agent {
	c.agents++
	a := &agent{c: c, host: fmt.Sprint("10.0.1.", c.agents), ended: make(chan error, 1), changed: make(chan struct{})}
	a.config = Config{
		Node: name, Address: a.host, Datacenter: "dc1", Dir: c.t.TempDir(), TTL: testTTL, Logger: slog.New(slog.NewTextHandler(a, nil)),
		Published: func() catalog.Snapshot { return locked(a, func() catalog.Snapshot { return a.snapshot }) },
		Client:    c.client(a.host, func(next http.RoundTripper) http.RoundTripper { return proxy{a, next} }),
	}
	a.put(catalog.NodeKey(name), &catalog.Record{OnNode: name, ByAgent: true, Node: &catalog.Node{Node: name, Address: a.host}})
	for _, id := range services {
		a.set(id, catalog.Passing)
	}
	return a
}

func (a *agent) start() *agent {
	a.Link = must(New(a.config))
	return a.run(func(ctx context.Context) { a.Follow(ctx, a.apply) })
}

func (a *agent) run(follow func(context.Context)) *agent {
	ctx, cancel := context.WithCancelCause(context.Background())
	var running sync.WaitGroup
	running.Go(func() { a.ended <- a.Run(ctx) })
	running.Go(func() { follow(ctx) })
	a.stopFor = func(cause error) { cancel(cause); running.Wait() }
	a.c.t.Cleanup(func() {
		if a.stop(); a.c.t.Failed() {
			a.c.t.Logf("log of %s:\n%s", a.host, a.logged())
		}
	})
	return a
}

func (a *agent) awaitReady(within time.Duration) *agent {
	a.c.t.Helper()
	select {
	case <-a.Ready():
	case err := <-a.ended:
		a.c.t.Fatalf("Run: %v", err)
	case <-time.After(within):
		a.c.t.Fatalf("the agent is not ready after %v", within)
	}
	return a
}

func (c *cluster) startAgent(name string, services ...string) *agent {
	c.t.Helper()
	return c.newAgent(name, services...).start().awaitReady(time.Second)
}

func (a *agent) awaitError(text string) {
	a.c.t.Helper()
	select {
	case err := <-a.ended:
		if err == nil || !strings.Contains(err.Error(), text) {
			a.c.t.Fatalf("Run: %v, want %q", err, text)
		}
	case <-time.After(2 * testTTL):
		a.c.t.Fatalf("Run does not end with %q", text)
	}
}

func (a *agent) stop() { a.stopFor(nil) }

// kill stops the agent without letting it leave.
func (a *agent) kill() { a.stopFor(ErrRestart) }

// successor returns another process on the same machine.
func (a *agent) successor(services ...string) *agent {
	next := a.c.newAgent(a.config.Node, services...)
	next.config.Dir, next.config.Address = a.config.Dir, a.config.Address
	return next
}

// partition silently drops all that the agent sends or is sent, until heal is called.
func (a *agent) partition() (heal func()) {
	for _, host := range a.c.hosts {
		a.c.peers.Cut(a.host, host)
	}
	return func() {
		for _, host := range a.c.hosts {
			a.c.peers.Heal(a.host, host)
		}
	}
}

func (a *agent) set(id, status string) {
	a.put(catalog.ServiceKey(a.config.Node, id), a.serviceRecord(id, status))
}

func (a *agent) serviceRecord(id, status string) *catalog.Record {
	return &catalog.Record{
		OnNode: a.config.Node, ByAgent: true, Service: &catalog.Service{ID: id, Service: "web", Port: 80, Weights: catalog.DefaultWeights},
		Checks: []catalog.Check{{ID: "service:" + id, Name: "check", Status: status}},
	}
}

func (a *agent) put(key string, r *catalog.Record) { a.putAll(map[string]*catalog.Record{key: r}) }

// putAll publishes changes in one snapshot. A nil record removes its key.
func (a *agent) putAll(changes map[string]*catalog.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	records := map[string]*catalog.Record{}
	maps.Copy(records, a.snapshot.Records)
	maps.Copy(records, changes)
	maps.DeleteFunc(records, func(_ string, r *catalog.Record) bool { return r == nil })
	close(a.changed)
	a.changed = make(chan struct{})
	a.snapshot = catalog.Snapshot{Version: a.snapshot.Version + 1, Records: records, Changed: a.changed}
}

func (a *agent) flush() {
	a.c.t.Helper()
	if err := a.Flush(a.c.t.Context()); err != nil {
		a.c.t.Fatalf("Flush: %v", err)
	}
}

func (a *agent) apply(c wire.Catalog, replace bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.Revision < a.applied.Revision {
		a.c.t.Errorf("revision %d follows %d", c.Revision, a.applied.Revision)
	}
	if replace {
		a.leases = map[string]wire.CatalogLease{}
		a.listings++
	}
	for _, e := range c.Entries {
		if !replace && e.Revision <= a.applied.Revision {
			a.c.t.Errorf("the change %+v comes after revision %d", e, a.applied.Revision)
		}
		if e.Lease != nil {
			a.leases[e.ID] = *e.Lease
		} else if e.Key == "" {
			delete(a.leases, e.ID)
		}
	}
	a.applied = c
}

func (a *agent) sees(id string) bool {
	return locked(a, func() bool { return a.leases[id].Service != "" })
}

func (a *agent) count(service string) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, l := range a.leases {
		if l.Service == service {
			n++
		}
	}
	return n
}

func (a *agent) hasLeader() bool {
	leader, _, _ := a.Contact()
	return leader
}

func (a *agent) Write(line []byte) (int, error) {
	return locked(a, func() int { return must(a.lines.Write(line)) }), nil
}

func (a *agent) logged() string { return locked(a, a.lines.String) }

func (a *agent) intercept(filter func(request) error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.filter = filter
}

// sent returns the requests since the last call that match.
func (a *agent) sent(match func(request) bool) []request {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := a.requests
	a.requests = nil
	return slices.DeleteFunc(all, func(r request) bool { return !match(r) })
}

type proxy struct {
	*agent
	next http.RoundTripper
}

func (p proxy) RoundTrip(req *http.Request) (*http.Response, error) {
	r := request{method: req.Method, host: req.URL.Hostname(), path: req.URL.Path, query: req.URL.RawQuery}
	if req.GetBody != nil {
		r.body = string(must(io.ReadAll(must(req.GetBody()))))
	}
	p.mu.Lock()
	p.requests = append(p.requests, r)
	filter := p.filter
	p.mu.Unlock()
	if filter == nil {
		return p.next.RoundTrip(req)
	}
	err := filter(r)
	if problem, ok := errors.AsType[*wire.Problem](err); ok {
		w := httptest.NewRecorder()
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(problem.Status)
		err := json.NewEncoder(w).Encode(problem)
		return w.Result(), err
	} else if err != nil {
		return nil, err
	}
	return p.next.RoundTrip(req)
}

// refuse returns a filter that responds with a problem to the requests that match.
func refuse(code wire.Code, match func(request) bool) func(request) error {
	return func(r request) error {
		if match(r) {
			return wire.NewProblem(code, "by the test")
		}
		return nil
	}
}

func anyRequest(request) bool { return true }

func locked[T any](a *agent, f func() T) T {
	a.mu.Lock()
	defer a.mu.Unlock()
	return f()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sleep(d time.Duration) { <-time.After(d) }

var eventually = testenv.Poller{Interval: 100 * time.Millisecond}.Eventually
