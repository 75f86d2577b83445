package failover

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// The tests with whole clusters are in package link.

func TestOnlyUsableServersAreLearned(t *testing.T) {
	offered := []string{"10.0.0.2:7700", "127.0.0.1:7702", "localhost:7703", "n4", "me@n5:7700", "n6:7700/x"}
	for name, c := range map[string]struct {
		dialed, arrivedAt, cameFrom string
		want                        []string
	}{
		"another machine":  {"10.0.0.1:7700", "[::ffff:10.0.0.1]:7700", "192.0.2.9:1", offered[:1]},
		"the same machine": {"127.0.0.1:7700", "127.0.0.1:7700", "127.0.0.1:4000", offered[:3]},
		"a tunnel":         {"127.0.0.1:7700", "127.0.0.1:7700", "127.0.0.1:5000", nil},
		"a proxy":          {"10.0.0.1:443", "10.0.0.1:7700", "10.0.0.1:5000", nil},
	} {
		s := &Servers{known: learned{Servers: []string{"old:7700"}}}
		s.learn(report{
			from: &server{own: true}, remote: netip.MustParseAddrPort(c.dialed), local: netip.MustParseAddrPort("127.0.0.1:4000"),
			CatalogServers: wire.CatalogServers{Servers: slices.Clone(offered), LocalAddr: c.arrivedAt, RemoteAddr: c.cameFrom},
		})
		if !slices.Equal(s.known.Servers, c.want) {
			t.Errorf("%s: learned %v, want %v", name, s.known.Servers, c.want)
		}
	}
}

func TestLearnedServerIsVerifiedLikeAnEndpoint(t *testing.T) {
	for name, start := range map[string]func(http.Handler) *httptest.Server{"plain text": httptest.NewServer, "a foreign CA": httptest.NewTLSServer} {
		var requests atomic.Int32
		other := start(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
		defer other.Close()
		own := httptest.NewTLSServer(nil) // it fails, because no client trusts its CA
		defer own.Close()
		dir := t.TempDir()
		data, _ := json.Marshal(learned{Endpoints: []string{own.URL}, ClusterID: "c1", Servers: []string{other.Listener.Addr().String()}})
		if err := os.WriteFile(filepath.Join(dir, fileName), data, 0o600); err != nil {
			t.Fatal(err)
		}
		config := clientsdk.Config{Endpoints: []string{own.URL}, Token: "secret", Retry: clientsdk.Retry{Tries: 1}}
		s := New(Config{Client: config, Dir: dir, Logger: slog.New(slog.DiscardHandler)})
		config.WrapTransport = s.Wrap
		client, err := clientsdk.New(config)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if _, err := admin.New(client).Services(t.Context()); err == nil || requests.Load() > 0 || len(s.known.Servers) != 1 {
			t.Errorf("%s: got %v and %d requests; the agent knows %v", name, err, requests.Load(), s.known)
		}
	}
}
