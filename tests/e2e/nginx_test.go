//go:build e2e && clients

package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// heartbeatPaths are those of a single heartbeat and of a batch.
var heartbeatPaths = []string{"/v1/leases/web-1/heartbeat", wire.PathHeartbeats}

// heartbeatFaults are the two ways in which a node that accepts connections fails a heartbeat.
var heartbeatFaults = map[string]http.HandlerFunc{
	"silent": func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	},
	"no leader": func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `{"code":"no_leader"}`)
	},
}

// mockNode serves all reads, and fails heartbeats and other writes while it is broken.
type mockNode struct {
	server   *httptest.Server
	fault    http.HandlerFunc
	broken   atomic.Bool
	failures atomic.Int32
}

func (n *mockNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost && n.broken.Load() {
		n.failures.Add(1)
		n.fault(w, r)
	}
}

// startNginx runs the manual's nginx in front of three mock nodes.
func startNginx(t *testing.T, fault http.HandlerFunc) (url string, nodes []*mockNode) {
	t.Helper()
	needs(t, "nginx", "openssl")
	var c cluster
	for range 3 {
		node := &mockNode{fault: fault}
		node.server = httptest.NewServer(node)
		t.Cleanup(node.server.Close)
		nodes = append(nodes, node)
		c = append(c, &process{http: node.server.Listener.Addr().String()})
	}
	return startProxy(t, proxyPrograms[0], c, clustertest.Port(t), "", "token").url, nodes
}

func forEachHeartbeatFault(t *testing.T, test func(t *testing.T, url string, nodes []*mockNode)) {
	for name, fault := range heartbeatFaults {
		t.Run(name, func(t *testing.T) {
			url, nodes := startNginx(t, fault)
			test(t, url, nodes)
		})
	}
}

func TestProxiesSkipANodeThatFailsHeartbeats(t *testing.T) {
	t.Parallel()
	forEachHeartbeatFault(t, func(t *testing.T, url string, nodes []*mockNode) {
		const heartbeats = 30
		nodes[0].broken.Store(true)
		for i := range heartbeats {
			path := heartbeatPaths[i%len(heartbeatPaths)]
			if a := ask(http.MethodPost, url, path, wire.Heartbeat{}, nil, patience); !a.ok() {
				t.Fatalf("%s got %s, want the response of another node", path, a)
			}
		}

		if got := nodes[0].failures.Load(); got == 0 || got >= heartbeats/6 {
			t.Errorf("the broken node got %d of %d heartbeats, want one every 5 s", got, heartbeats)
		}
	})
}

// With slow commits or without a quorum, every node fails its heartbeats.
func TestProxiesKeepServingWhenAllNodesFailHeartbeats(t *testing.T) {
	t.Parallel()
	forEachHeartbeatFault(t, func(t *testing.T, url string, nodes []*mockNode) {
		for _, n := range nodes {
			n.broken.Store(true)
		}
		var heartbeats sync.WaitGroup
		for range len(nodes) {
			heartbeats.Go(func() {
				ask(http.MethodPost, url, heartbeatPaths[0], wire.Heartbeat{}, nil, transport.DefaultRequestTimeout)
			})
		}
		heartbeats.Wait()

		if a := get(url, wire.PathAlive, nil); !a.ok() {
			t.Errorf("a read got %s, want a node's response", a)
		}

		for _, n := range nodes {
			n.broken.Store(false)
		}
		for _, path := range heartbeatPaths {
			if a := ask(http.MethodPost, url, path, wire.Heartbeat{}, nil, patience); !a.ok() {
				t.Errorf("%s got %s right after the outage, want a node's response", path, a)
			}
		}
	})
}

// Clients slow down when they hear no_leader, and show it to their users.
func TestProxiesPassOnTheRefusalOfTheLastNode(t *testing.T) {
	t.Parallel()
	url, nodes := startNginx(t, heartbeatFaults["no leader"])
	nodes[0].server.Close()
	nodes[1].server.Close()
	nodes[2].broken.Store(true)

	for range 2 * len(nodes) {
		if a := ask(http.MethodPost, url, heartbeatPaths[0], wire.Heartbeat{}, nil, patience); a.status != http.StatusServiceUnavailable {
			t.Errorf("got %s, want the node's 503", a)
		}
	}
}

// Without a fallback, nginx lets one request through to a failed node every 5 s, until one has ended. A session never ends.
func TestProxiesUseTheNodesRightAfterAnOutage(t *testing.T) {
	t.Parallel()
	url, nodes := startNginx(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for _, n := range nodes {
		n.broken.Store(true)
	}
	if a := ask(http.MethodPost, url, "/v1/leases", wire.Registration{}, nil, patience); a.ok() {
		t.Fatalf("got %s in the outage, want an error", a)
	}

	if a := get(url, wire.PathSession, nil); !a.ok() {
		t.Errorf("got %s, want a node's response", a)
	}
}
