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
	"no leader": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
}

// mockNode serves all reads, and fails heartbeats while it is broken.
type mockNode struct {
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

// behindNginx runs a subtest for each fault, with the manual's nginx in front of three mock nodes.
func behindNginx(t *testing.T, test func(t *testing.T, url string, nodes []*mockNode)) {
	needs(t, "nginx", "openssl")
	for name, fault := range heartbeatFaults {
		t.Run(name, func(t *testing.T) {
			var nodes []*mockNode
			var c cluster
			for range 3 {
				node := &mockNode{fault: fault}
				server := httptest.NewServer(node)
				t.Cleanup(server.Close)
				nodes = append(nodes, node)
				c = append(c, &process{http: server.Listener.Addr().String()})
			}
			test(t, startProxy(t, proxyPrograms[0], c, clustertest.Port(t), "", "token").url, nodes)
		})
	}
}

func TestProxiesSkipANodeThatFailsHeartbeats(t *testing.T) {
	t.Parallel()
	behindNginx(t, func(t *testing.T, url string, nodes []*mockNode) {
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
	behindNginx(t, func(t *testing.T, url string, nodes []*mockNode) {
		for _, n := range nodes {
			n.broken.Store(true)
		}
		var heartbeats sync.WaitGroup
		for range 2 * len(nodes) {
			heartbeats.Go(func() { ask(http.MethodPost, url, heartbeatPaths[0], wire.Heartbeat{}, nil, patience) })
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
