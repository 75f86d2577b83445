package agent

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestAddressFollowsTheRoutes(t *testing.T) {
	const n1, n2, self, anywhere = "192.0.2.1", "192.0.2.2", "127.0.0.1", "203.0.113.1"
	type routes map[string]string // the source by target; with the key "no names", lookups fail
	for name, c := range map[string]struct {
		endpoints string
		steps     []routes
		want      string
	}{
		"new lease":        {"n1", []routes{{}, {n1: "10.0.0.2"}, {}, {n1: "10.0.0.2"}}, "10.0.0.2"},
		"two networks":     {"n1 n2", []routes{{n1: "10.1.0.1", n2: "10.0.0.1"}, {n1: "10.1.0.1"}, {n1: "10.1.0.1", n2: "10.0.0.1"}}, "10.1.0.1"},
		"no names":         {"n1 n2", []routes{{n1: "10.0.0.1"}, {"no names": "", n1: "10.0.0.1", n2: "10.1.0.1"}}, ""},
		"node returns":     {"n1 n2", []routes{{n2: "10.0.0.1"}, {n1: "10.1.0.1", n2: "10.0.0.1"}}, ""},
		"late names":       {"n1", []routes{{"no names": ""}, {n1: "10.0.0.2"}}, "10.0.0.2"},
		"link-local":       {"n1", []routes{{n1: "169.254.7.7"}}, ""},
		"only loopback":    {"n1 self", []routes{{self: self, anywhere: "10.0.0.2"}}, ""},
		"node on loopback": {"self", []routes{{self: self}, {self: self, anywhere: "10.0.0.2"}}, "10.0.0.2"},
		"public default":   {"self", []routes{{self: self, anywhere: "198.51.100.1", "10.0.0.1": "10.0.0.1"}}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var (
				mu    sync.Mutex
				table routes
				moves []string
			)
			l := newLocator(strings.Fields(c.endpoints))
			l.current = netip.MustParseAddr("10.0.0.1")
			l.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
				mu.Lock()
				defer mu.Unlock()
				if _, fails := table["no names"]; fails {
					return nil, errors.New("no response")
				}
				return []netip.Addr{netip.MustParseAddr(routes{"n1": n1, "n2": n2, "self": self}[host])}, nil
			}
			l.source = func(_ context.Context, target netip.Addr) netip.Addr {
				mu.Lock()
				defer mu.Unlock()
				source, _ := netip.ParseAddr(table[target.String()])
				return source
			}
			ctx, cancel := context.WithCancel(t.Context())
			var following sync.WaitGroup
			following.Go(func() { l.follow(ctx, func(_, to string) { moves = append(moves, to) }) })
			for _, step := range c.steps {
				mu.Lock()
				table = step
				mu.Unlock()
				time.Sleep(2*lookUpEvery + time.Millisecond)
			}
			cancel()
			following.Wait()
			if got := strings.Join(moves, " "); got != c.want {
				t.Errorf("%s: moved to %q, want %q", name, got, c.want)
			}
		})
	}
}

type closingTransport struct {
	http.RoundTripper
	closed bool
}

func (c *closingTransport) CloseIdleConnections() { c.closed = true }

func TestNewAddressReachesTheCluster(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	cfg, transport := configOf(t, server, "m1"), &closingTransport{}
	cfg.Transports = []http.RoundTripper{transport}
	a := start(t, cfg)
	a.want(`PUT /v1/agent/service/register {"Name":"web"}`, 200, "")
	if a.move("10.0.0.1", "10.0.0.2"); !transport.closed {
		t.Error("the connections from the old address are kept")
	}
	a.await("GET /v1/catalog/service/web", 200, `"lan_ipv4":"10.0.0.2"`)
	a.await("GET /metrics", 200, "\nrollcall_agent_in_sync 1")
	if l, err := server.Client().Lease(t.Context(), "web@m1"); err != nil || l.Address != "10.0.0.2" {
		t.Errorf("the lease is %+v, %v", l, err)
	}
}
