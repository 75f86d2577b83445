package agent

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// copyBlocker fails the requests that copy an agent's records while blocked is set.
type copyBlocker struct {
	next    http.RoundTripper
	blocked *atomic.Bool
}

func (b copyBlocker) RoundTrip(req *http.Request) (*http.Response, error) {
	if b.blocked.Load() && strings.HasPrefix(req.URL.Path, wire.PathCatalogNodes) {
		return nil, os.ErrDeadlineExceeded
	}
	return b.next.RoundTrip(req)
}

func TestAStartingAgentDoesNotDenyItsOwnNames(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	start(t, configOf(t, server, "m2")).want(`PUT /v1/agent/service/register {"Name":"db"}`, 200, "")

	var blocked atomic.Bool
	cfg := withDNS(configOf(t, server, "m1"))
	cfg.Client = server.Client(clientsdk.Config{
		WrapTransport: func(next http.RoundTripper) http.RoundTripper { return copyBlocker{next, &blocked} },
	})
	cfg.Services = filepath.Join(t.TempDir(), "web.yaml")
	if err := os.WriteFile(cfg.Services, []byte("service: {name: web}"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"first start", "restart"} {
		t.Run(name, func(t *testing.T) {
			blocked.Store(true)
			a, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancel(t.Context())
			var serving sync.WaitGroup
			serving.Go(func() { _ = a.Run(ctx) })
			defer serving.Wait()
			defer stop()

			r := &running{Agent: a, t: t}
			wantDNS := func(query, want string) {
				t.Helper()
				if got := resolve(t, "udp", a.dns.Addr(), query); !strings.Contains(got, want) {
					t.Errorf("%s: got %s\nwant %s", query, got, want)
				}
			}

			awaitDNS(t, a.dns.Addr(), "db.service A", "NOERROR 1")
			wantDNS("m1.node A", "SERVFAIL")
			wantDNS("web.service A", "SERVFAIL")
			r.await("GET /readyz", 503, "cannot copy its services")

			blocked.Store(false)
			r.await("GET /readyz", 200, "ready")
			wantDNS("m1.node A", "NOERROR 1")
			wantDNS("web.service A", "NOERROR 1")
			wantDNS("m3.node A", "NXDOMAIN")
			r.want("GET /v1/catalog/node/m1?stale", 200, `"web"`)
			r.want("GET /v1/health/service/web?stale&passing", 200, `"Node":"m1"`)
		})
	}
}
