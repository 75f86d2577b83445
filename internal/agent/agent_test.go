package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func configOf(t *testing.T, server *rollcalltest.Server, node string) Config {
	return Config{
		Client: server.Client(), Datacenter: "dc1", Node: node, Address: "10.0.0.1", TTL: time.Minute, Dir: t.TempDir(),
		ConsulAddr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler),
	}
}

// running is an agent with a client of its port.
type running struct {
	*Agent
	t      *testing.T
	header http.Header
	end    func(cause error)
}

func (r *running) stop() { r.end(nil) }

func start(t *testing.T, cfg Config) *running {
	t.Helper()
	a, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	r := &running{Agent: a, t: t, header: http.Header{}, end: func(cause error) { cancel(cause); <-done }}
	t.Cleanup(r.stop)
	select {
	case <-a.Ready():
	case <-done:
		t.FailNow()
	}
	return r
}

// try sends "METHOD path body", and compares the status, and a part of the headers and the body.
func (r *running) try(request string, status int, text string) error {
	parts := strings.SplitN(request+" ", " ", 3)
	req, err := http.NewRequestWithContext(r.t.Context(), parts[0], "http://"+r.Addr()+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		return err
	}
	req.Header, req.Host, req.Close = r.header, r.header.Get("Host"), true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if got := fmt.Sprintf("%v\n%s", res.Header, body); err == nil && (res.StatusCode != status || !strings.Contains(got, text)) {
		err = fmt.Errorf("%s: %d %s\nwant %d %q", request, res.StatusCode, got, status, text)
	}
	return err
}

func (r *running) want(request string, status int, text string) {
	r.t.Helper()
	if err := r.try(request, status, text); err != nil {
		r.t.Fatal(err)
	}
}

func (r *running) await(request string, status int, text string) {
	r.t.Helper()
	testenv.Retry(r.t, time.Minute, func() error { return r.try(request, status, text) })
}

const noInstances = "\n[]"

func TestTwoAgentsKeepTheSameIDApart(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	status.Store(http.StatusOK)
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer shop.Close()
	server := rollcalltest.New(t)
	first := configOf(t, server, "m1")
	a, b := start(t, first), start(t, configOf(t, server, "m2"))

	a.want(`PUT /v1/agent/service/register {"ID":"shop-8080","Name":"shop","Check":{"HTTP":"`+shop.URL+`","Interval":"1s"}}`, 200, "")
	b.want(`PUT /v1/agent/service/register {"ID":"shop-8080","Name":"shop"}`, 200, "")
	const onFirst = "GET /v1/health/service/shop?passing&filter=Node.Node==m1"
	b.await(onFirst, 200, "shop-8080")
	b.want("PUT /v1/agent/service/deregister/shop-8080", 200, "")
	b.want(onFirst, 200, "shop-8080")

	status.Store(http.StatusServiceUnavailable)
	b.await(onFirst, 200, noInstances)
	if l, err := server.Client().Lease(t.Context(), "shop-8080@m1"); err != nil || l.Check == nil || !strings.Contains(l.Check.Output, "503") {
		t.Errorf("the lease is %+v, %v; want it to have the check's output", l, err)
	}
	a.want("GET /metrics", 200, `rollcall_agent_checks{status="critical"} 1`)

	a.stop()
	b.await("GET /v1/health/service/shop", 200, noInstances)
	status.Store(http.StatusOK)
	start(t, first)
	b.await(onFirst, 200, "shop-8080")
}

func TestADrainOfTheMachineTakesItsServicesOutOfTraffic(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	client, a := server.Client(), start(t, configOf(t, server, "m1"))
	a.want(`PUT /v1/agent/service/register {"Name":"web"}`, 200, "")
	a.await("GET /v1/health/service/web?passing", 200, `"web"`)
	machine, err := client.Lease(t.Context(), "agent:m1")
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range [][2]string{{"draining", noInstances}, {"alive", `"web"`}} {
		if _, err := admin.New(client).Patch(t.Context(), machine.ID, wire.Patch{Epoch: machine.Epoch, State: &step[0]}); err != nil {
			t.Fatal(err)
		}
		a.await("GET /v1/health/service/web?passing", 200, step[1])
		if l, err := client.Lease(t.Context(), "web@m1"); err != nil || string(l.State) != step[0] || l.Check != nil {
			t.Errorf("the service of a machine that is %s: %+v, %v", step[0], l, err)
		}
	}
}

func TestAgentServesItsLastViewWithoutTheCluster(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	cfg := configOf(t, server, "m1")
	a := start(t, cfg)
	a.want(`PUT /v1/agent/service/register {"Name":"web"}`, 200, "")
	a.await("GET /v1/catalog/service/web", 200, `"Node":"m1"`)
	a.await("GET /v1/status/leader", 200, "127.0.0.1:")
	a.await("GET /v1/status/peers", 200, "127.0.0.1:")
	a.want("GET /readyz", 200, "ready")

	server.Disconnect(cfg.Client)
	a.await("GET /readyz", 503, "cannot use the cluster: ")
	a.want("GET /healthz", 200, "ok")
	a.want("GET /v1/catalog/service/web", 200, `"Node":"m1"`)
	a.want("GET /v1/catalog/services", 200, "X-Consul-Knownleader:[false]")
	a.want("GET /v1/status/leader", 200, "\n\"\"")
	a.want("PUT /v1/session/create", 500, "No cluster leader")
	a.want(`PUT /v1/agent/service/register {"Name":"late"}`, 200, "the cluster has not accepted it")
	a.want("GET /v1/agent/services", 200, `"late"`)

	server.Expire("agent:m1")
	server.Reconnect(cfg.Client)
	a.await("GET /v1/catalog/service/late", 200, `"Node":"m1"`)
	a.await("GET /v1/catalog/service/web?consistent", 200, `"Node":"m1"`)
}

func TestAgentRelaysWritesToTheCatalog(t *testing.T) {
	t.Parallel()
	a := start(t, configOf(t, rollcalltest.New(t), "m1"))
	a.want(`PUT /v1/catalog/register?token= {"Node":"rds","Address":"db.example","Service":{"Service":"db"}}`, 200, "true")
	a.want("GET /v1/catalog/service/db", 200, "db.example")
	a.want(`PUT /v1/catalog/register {"Node":"rds"}`, 400, "Must provide address")
	a.want("GET /metrics", 200, "rollcall_agent_refusals_total{")
}

func TestReloadFollowsTheFiles(t *testing.T) {
	t.Parallel()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.Services = filepath.Join(t.TempDir(), "services.yaml")
	write := func(text string) {
		if err := os.WriteFile(cfg.Services, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("services: [{name: db, port: 5432}, {name: old}, {name: older}]")
	a := start(t, cfg)
	a.want(`PUT /v1/agent/service/register {"Name":"web"}`, 200, "")
	a.want("PUT /v1/agent/service/maintenance/db?enable=true", 200, "")

	for file, complaint := range map[string]string{
		"services:\n- name: db\n  prot: 1":                                        `services.yaml:3: unknown key "prot"`,
		"service:\n  name: db\n  port: 99999":                                     `services.yaml:3: the key "port" wants a number from 0 to 65535`,
		"service:\n  name: db\n  checks:\n  - ttl: 1s\n  - ttl: soon":             `services.yaml:5: invalid duration: the key "ttl" wants a duration`,
		"service: {name: a, tags: v1}":                                            `the key "tags" wants a list`,
		"check: {ttl: 1s}":                                                        "neither a name nor an id",
		"checks: [disk]":                                                          "want a check",
		"check: {name: c, ttl: 1s, service_id: web}":                              "a service in these files",
		"checks: [{name: c, ttl: 1s}, {id: c, ttl: 2s}]":                          `has the ID "c", too`,
		"services: [{name: a}, {name: a}]":                                        "give each an id of its own",
		"service: {name: a, check: {tcp: 'a:1'}}":                                 "Interval",
		"service: {name: a, check: {ttl: 10}}":                                    "unit",
		"service: {name: a, check: {args: [/bin/ls]}}":                            "cript",
		"service: {name: a, check: {tcp: 1, interval: 1s}}":                       "a host and a port",
		"service: {name: a, checks: [{id: c, ttl: 1s}, {id: c, ttl: 2s}]}":        `has the ID "c", too`,
		"services: [{name: a, check: &c {id: c, ttl: 1s}}, {name: b, check: *c}]": `has the ID "c", too`,
		"": "is empty",
	} {
		write(file)
		a.want("PUT /v1/agent/reload", 500, complaint)
	}
	a.want("GET /v1/agent/service/old", 200, "")
	a.want("GET /metrics", 200, "rollcall_agent_reload_success 0")

	write("services: [{name: db, port: 5433}, {name: older}]")
	a.want("PUT /v1/agent/reload", 200, "")
	a.want("GET /v1/agent/service/old", 404, "")
	a.await("GET /v1/catalog/service/db", 200, "5433")

	a.stop()
	write("service: {name: db}")
	a = start(t, cfg)
	a.want("GET /v1/agent/service/older", 404, "")
	a.want("GET /v1/agent/service/web", 200, "")
	a.want("GET /v1/agent/checks", 200, "_service_maintenance:db")
}

func TestFilesHaveChecksBesideTheServices(t *testing.T) {
	t.Parallel()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.Services = t.TempDir()
	a := start(t, cfg)
	reload := func(name, text string, status int, complaint string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(cfg.Services, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		a.want("PUT /v1/agent/reload", status, complaint)
	}
	reload("z.yaml", "service: {name: db}", 200, "")
	reload("a.yaml", "checks: [{name: disk, ttl: 1h}, {name: old, ttl: 1h}, {id: lag, service_id: db, ttl: 1h}]", 200, "")
	a.want("GET /v1/agent/checks?filter=ServiceID==db", 200, `"lag"`)
	a.want("PUT /v1/agent/check/pass/disk", 200, "")
	a.want(`PUT /v1/agent/check/register {"Name":"own","TTL":"1h"}`, 200, "")
	reload("a.yaml", "check: {name: disk, ttl: 1h}", 200, "")
	a.want("GET /v1/agent/checks?filter=Status==passing", 200, `"disk"`)
	for id, status := range map[string]int{"own": 200, "old": 404, "lag": 404} {
		a.want("PUT /v1/agent/check/pass/"+id, status, "")
	}
	reload("web.hcl", `service { name = "web" }`, 200, "")
	a.want("GET /v1/agent/service/web", 200, "")
}

func TestReloadHidesNoFailure(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		store, err := state.Open(state.Config{Node: "m1"})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		go store.Run(t.Context())
		a := &Agent{cfg: Config{Node: "m1", Services: dir}, store: store, metrics: newMetrics(store, nil)}
		key := catalog.ServiceKey("m1", "db")
		reload := func(check string) {
			t.Helper()
			err := os.WriteFile(filepath.Join(dir, "db.yaml"), []byte("service: {name: db, check: {ttl: 10s, status: passing, id: "+check+"}}"), 0o600)
			if err := errors.Join(err, a.loadServices()); err != nil {
				t.Fatal(err)
			}
		}
		reload("old")
		if err := store.Put(t.Context(), key, func(e *catalog.Edit) error {
			e.Record.PutCheck(catalog.Check{ID: "added", TTL: time.Hour})
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			reload("new")
			time.Sleep(4 * time.Second)
		}
		checks := store.Published().Records[key].Checks
		if len(checks) != 2 || checks[0].ID != "added" || checks[1].Status != catalog.Critical || checks[1].FromFile {
			t.Errorf("got %+v, want the check that a program has added, and the new one expired", checks)
		}
	})
}

func TestPortAdmitsOnlyItsClients(t *testing.T) {
	t.Parallel()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.Token, cfg.Hosts = "sesame", []string{"consul"}
	a := start(t, cfg)
	a.header.Set("X-Consul-Token", "other")
	for _, request := range []string{
		"GET /v1/agent/services", "GET /v1/catalog/services", `PUT /v1/agent/service/register {"Name":"web"}`,
		"PUT /v1/agent/reload", "PUT /v1/session/create", `PUT /v1/catalog/deregister {"Node":"m2"}`,
	} {
		a.want(request, 403, "--consul-token-file")
	}
	a.header.Set("X-Consul-Token", "sesame")
	for host, status := range map[string]int{"consul:8500": 200, "m1": 200, "localhost": 200, "rebound.example": 403} {
		a.header.Set("Host", host)
		a.want("GET /v1/agent/services", status, "")
	}
	a.header.Del("Host")
	a.header.Set("Origin", "https://page.example")
	a.want(`PUT /v1/agent/service/register {"Name":"web"}`, 403, "")
}

func TestOpenReleasesEverythingAfterAnError(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	wrong := cfg
	wrong.ConsulAddr = taken.Addr().String()
	if _, err := Open(t.Context(), wrong); err == nil || !strings.Contains(err.Error(), "--consul-addr") {
		t.Fatalf("got %v", err)
	}
	start(t, cfg)
}

func TestSpansMachines(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status int
		body   string
		want   bool
	}{
		{200, `{"nodes":[{"raft_addr":"127.0.0.1:7701"}]}`, false},
		{200, `{"nodes":[{"raft_addr":"10.0.0.1:7701"}]}`, true},
		{200, `{"nodes":[{"raft_addr":"n1:7701"}]}`, true},
		{403, `{"status":403,"code":"forbidden"}`, true},
		{503, `{"status":503,"code":"no_leader","retryable":true}`, true},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if c.status != http.StatusOK {
				w.Header().Set("Content-Type", wire.TypeProblem)
			}
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{node.URL}})
		if err != nil {
			t.Fatal(err)
		}
		if got := spansMachines(t.Context(), client); got != c.want {
			t.Errorf("%s: got %v", c.body, got)
		}
		if !c.want {
			if address, err := newLocator([]string{node.Listener.Addr().String()}).find(t.Context(), client); address != "127.0.0.1" {
				t.Errorf("%s: got %q, %v", c.body, address, err)
			}
		}
		client.Close()
		node.Close()
	}
}

func TestOnlyAFileThatBecomesEmptyIsAnError(t *testing.T) {
	t.Parallel()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.Services = t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(cfg.Services, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("blank.json", "")
	write("web.hcl", `service { name = "web" }`)
	a := start(t, cfg)
	a.want("PUT /v1/agent/reload", 200, "")
	write("web.hcl", "")
	a.want("PUT /v1/agent/reload", 500, "web.hcl is empty")
	a.want("GET /v1/agent/service/web", 200, "")
	write("web.hcl", "{}")
	a.want("PUT /v1/agent/reload", 200, "")
}
