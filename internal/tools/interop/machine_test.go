package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// loopbackClient uses no proxy.
var loopbackClient = &http.Client{Transport: &http.Transport{}, Timeout: 2 * patience}

// machine is a catalog node with an agent, of rollcall or of Consul.
type machine struct {
	name    string
	addr    string // of the Consul API
	process *localcluster.Process
}

func machineOf(agent *localcluster.Agent) *machine {
	return &machine{agent.Node, agent.Consul, agent.Process}
}

// reply is a response of the Consul API.
type reply struct {
	status int
	header http.Header
	body   string
}

// send has an empty token in its header, as the requests of Spring and APISIX do.
func (m *machine) send(ctx context.Context, method, path, body string) (reply, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+m.addr+path, strings.NewReader(body))
	if err != nil {
		return reply{}, err
	}
	request.Header.Set("X-Consul-Token", "")
	response, err := loopbackClient.Do(request)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return reply{response.StatusCode, response.Header, string(text)}, err
}

// expect fails the test unless the response has this status.
func (m *machine) expect(t testing.TB, status int, method, path, body string) reply {
	t.Helper()
	r, err := m.send(t.Context(), method, path, body)
	check(t, err)
	if r.status != status {
		t.Fatalf("%s %s at %s: status %d, want %d: %s", method, path, m.name, r.status, status, r.body)
	}
	return r
}

func (m *machine) put(t testing.TB, path, body string) {
	t.Helper()
	m.expect(t, http.StatusOK, "PUT", path, body)
}

// get decodes the response into out unless that is nil.
func (m *machine) get(t testing.TB, path string, out any) http.Header {
	t.Helper()
	r := m.expect(t, http.StatusOK, "GET", path, "")
	if out != nil {
		if err := json.Unmarshal([]byte(r.body), out); err != nil {
			t.Fatalf("GET %s at %s: %v: %s", path, m.name, err, r.body)
		}
	}
	return r.header
}

// waitForNodes repeats a query of health/service until its instances are on exactly these nodes.
// It returns them in that order.
func (m *machine) waitForNodes(t testing.TB, path string, want ...string) (entries []api.ServiceEntry) {
	t.Helper()
	retry(t, patience, func() error {
		entries = nil
		m.get(t, path, &entries)
		slices.SortFunc(entries, func(a, b api.ServiceEntry) int { return strings.Compare(a.Node.Node, b.Node.Node) })
		var got []string
		for _, entry := range entries {
			got = append(got, entry.Node.Node)
		}
		return sameElements(path+" at "+m.name, got, want)
	})
	return entries
}

// sameElements returns an error unless the lists are equal apart from their order.
func sameElements(what string, got, want []string) error {
	got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s: got %q, want %q", what, got, want)
	}
	return nil
}

// app is an HTTP server that responds with its own address, or with 503 while it is failing.
// Its /metrics are empty.
type app struct {
	addr     string
	port     int
	failing  atomic.Bool
	requests atomic.Int64
	stop     func()
}

func startApp(t testing.TB) *app {
	a := &app{}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.requests.Add(1)
		if a.failing.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if r.URL.Path != "/metrics" {
			fmt.Fprint(w, a.addr)
		}
	}))
	a.addr, a.port = server.Listener.Addr().String(), server.Listener.Addr().(*net.TCPAddr).Port
	server.Start()
	a.stop = server.Close
	t.Cleanup(a.stop)
	return a
}

// register registers an app under the ID name, with an HTTP check.
func (m *machine) register(t testing.TB, name string, a *app, interval string) {
	t.Helper()
	m.put(t, "/v1/agent/service/register", fmt.Sprintf(
		`{"Name":%q,"Address":"127.0.0.1","Port":%d,"Check":{"HTTP":"http://%s/health","Interval":%q,"Timeout":"10s"}}`,
		name, a.port, a.addr, interval))
}

// fetch returns the body of a response with the status 200. It sends host as the Host header.
func fetch(url, host string) (string, error) { return fetchWith(loopbackClient, url, host) }

func fetchWith(client *http.Client, url, host string) (string, error) {
	request, err := http.NewRequest("GET", url, nil)
	if err != nil {
		return "", err
	}
	request.Host = host
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %s: %s", url, response.Status, text)
	}
	return string(text), err
}
