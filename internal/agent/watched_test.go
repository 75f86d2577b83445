package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// readFile reads a service file as the agent of db1 does. It probes nothing.
func readFile(t *testing.T, text string) (files, error) {
	path := filepath.Join(t.TempDir(), "services.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return readServices(Config{Services: path, Node: "db1", Address: "192.0.2.7", ScriptChecks: true})
}

func TestWhichServicesAreWatched(t *testing.T) {
	host, _ := os.Hostname()
	const remote = "{http: 'https://shop.example.com/', interval: 1m}"
	tcp := func(target string) string { return "check: {tcp: '" + target + "', interval: 1m}" }

	for keys, want := range map[string]bool{
		"check: " + remote:                                true,
		tcp("db2.example.com:5432"):                       true,
		tcp("198.51.100.4:5432"):                          true,
		"check: {grpc: 'db2:50051/api', interval: 1m}":    true,
		"check: {dns: example.com, interval: 1m}":         true,
		"checks: [" + remote + ", {ttl: 1m}]":             true,
		"watched: yes, " + tcp("localhost:80"):            true,
		"watched: true, port: 80, check: " + remote:       true,
		"watched: true, check: {args: [a], interval: 1m}": true,

		"watched: false, check: " + remote:      false,
		"port: 443, check: " + remote:           false,
		"address: 192.0.2.9, check: " + remote:  false,
		"socket_path: /run/a, check: " + remote: false,
		"tags: [a]":                             false,
		"check: {ttl: 1m}":                      false,
		"check: {args: [a], interval: 1m}":      false,
		tcp("localhost:80"):                     false,
		tcp("app.localhost:80"):                 false,
		tcp(":80"):                              false,
		tcp("127.0.0.2:80"):                     false,
		tcp("[::1]:80"):                         false,
		tcp("0.0.0.0:80"):                       false,
		tcp("192.0.2.7:80"):                     false,
		tcp("DB1.example.com.:80"):              false,
		tcp(host + ":80"):                       false,

		"check: {dns: example.com, dns_server: 127.0.0.1, interval: 1m}": false,
		"checks: [" + remote + ", {tcp: 'localhost:80', interval: 1m}]":  false,
	} {
		f, err := readFile(t, "service: {name: a, "+keys+"}")
		if err != nil {
			t.Errorf("%s: %v", keys, err)
		} else if got := f.services[0].Service().Watched; got != want {
			t.Errorf("%s: got watched %v, want %v", keys, got, want)
		}
	}
}

func TestCheckBesideAServiceMakesItWatched(t *testing.T) {
	f, err := readFile(t, "service: {name: a}\ncheck: {name: c, service_id: a, tcp: 'db2:1', interval: 1m}")
	if err != nil || !f.services[0].Service().Watched {
		t.Errorf("got %v, want a watched service", err)
	}
}

func TestNameInTheHostsFileCanMeanTheMachine(t *testing.T) {
	own := netip.MustParseAddr("192.0.2.7")
	hosts := map[string][]netip.Addr{"alias": {own}, "other": {own.Next()}}
	m := thisMachine{addresses: []netip.Addr{own}, lookUp: func(name string) []netip.Addr { return hosts[name] }}

	for name, want := range map[string]bool{"alias": true, "other": false, "unknown": false} {
		if got := m.isNamedBy(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestWatchedServiceNeedsACheck(t *testing.T) {
	_, err := readFile(t, "service: {name: a, watched: true}")
	if want := "services.yaml:1: a watched service without a check"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// watchedFile returns a file that watches a site of the test under the name web.
func watchedFile(t *testing.T) string {
	site := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(site.Close)
	return "service: {name: web, watched: true, check: {http: '" + site.URL + "', interval: 1s, status: passing}}"
}

func TestNoLookupReturnsAWatchedService(t *testing.T) {
	h := newHost(t, watchedFile(t))
	other := start(t, withDNS(configOf(t, h.server, "m2")))
	other.want(`PUT /v1/agent/service/register {"Name":"pay","Port":80}`, 200, "")
	h.awaitHistory("web:watched alive")
	h.await("GET /v1/catalog/services", 200, `{"pay":[]}`)

	for _, agent := range []*running{h.running, other} {
		agent.want("GET /v1/health/service/web?consistent", 200, noInstances)
		agent.want("GET /v1/catalog/services?consistent", 200, `{"pay":[]}`)
	}
	awaitDNS(t, other.dns.Addr(), "web.service A", "NXDOMAIN")
	h.want("GET /v1/agent/services", 200, `"Watched":true`)

	list, err := h.server.Client().Alive(t.Context(), clientsdk.Query{Service: "web"})
	if err != nil || len(list.Alive) != 0 {
		t.Errorf("got %v and %v, want no instance", list, err)
	}
}

func TestWatcherIgnoresTheHealthOfItsMachine(t *testing.T) {
	h := newHost(t, watchedFile(t)+"\ncheck: {name: disk, ttl: 1h}")
	h.want("PUT /v1/agent/check/fail/disk", 200, "")
	h.want("PUT /v1/agent/reload", 200, "")
	h.awaitHistory("web:watched alive")

	// The machine runs nothing, so the failure is its own.
	testenv.Retry(t, time.Minute, func() error {
		l, err := h.server.Client().Lease(t.Context(), "agent:m1")
		if err == nil && l.Meta[catalog.MetaFailedChecks] != "disk" {
			err = fmt.Errorf("got the meta %v, want the failed check disk", l.Meta)
		}
		return err
	})
}

func TestServiceChangesBetweenWatchedAndRunning(t *testing.T) {
	watched := watchedFile(t)
	h := newHost(t, healthyWeb)
	h.awaitHistory("web alive")

	h.reload(watched)
	h.awaitHistory("web alive, web replaced, web:watched alive")

	h.stop()
	h.startWith(healthyWeb)
	h.awaitHistory("web alive, web replaced, web:watched alive, web:watched left, web alive")
}

func TestOnlyFilesCanSayWatched(t *testing.T) {
	h := newHost(t, noServices)
	h.want(`PUT /v1/agent/service/register {"Name":"web","Watched":true}`, 400, "only in the files of an agent")
}
