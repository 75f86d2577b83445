package agent

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	bothFlags = "--consul-token-file and give its programs that token, or with --insecure"

	registerWeb = `PUT /v1/agent/service/register {"Name":"web","Tags":[],"Meta":{},"Check":{"TTL":"1h","Status":"passing"}}`
)

// registerProbe returns a request for a check whose interval the agent raises to its minimum.
func registerProbe(server *rollcalltest.Server) string {
	return `PUT /v1/agent/check/register {"Name":"port","ServiceID":"db","HTTP":"` + server.URL + `/healthz","Interval":"1ms"}`
}

// startClosed starts an agent with a closed port. It has db from a file, and what programs have registered before.
func startClosed(t *testing.T, server *rollcalltest.Server) (a *running, logFile string) {
	dir := t.TempDir()
	cfg := configOf(t, server, "m1")
	cfg.Services = filepath.Join(dir, "services.yaml")
	if err := os.WriteFile(cfg.Services, []byte("service: {name: db}"), 0o600); err != nil {
		t.Fatal(err)
	}

	open := start(t, cfg)
	open.want(registerWeb, 200, "")
	open.want(registerProbe(server), 200, "")
	open.stop()

	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })

	cfg.HasClusterToken = true
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	return start(t, cfg), log.Name()
}

func TestClosedPortRefusesWrites(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	a, logFile := startClosed(t, server)
	before := a.store.Snapshot().Records

	a.header.Set("X-Consul-Token", "left over from Consul")
	for _, request := range []string{
		`PUT /v1/agent/service/register {"Name":"new"}`,
		`PUT /v1/agent/service/register {"Name":"db"}`, // would take it from its file
		`PUT /v1/agent/service/register?replace-existing-checks {"Name":"web"}`,
		strings.Replace(registerWeb, `"Tags"`, `"Address":"10.0.0.9","Tags"`, 1),
		strings.Replace(registerProbe(server), "/healthz", "/readyz", 1),
		`PUT /v1/agent/check/register {"Name":"disk","TTL":"1h"}`,
		"PUT /v1/agent/service/deregister/web",
		"GET /v1/agent/service/deregister/web",
		"PUT /v1/agent/check/deregister/service:web",
		"GET /v1/agent/check/deregister/service:web",
		"PUT /v1/agent/service/maintenance/web?enable=true",
		"PUT /v1/agent/maintenance?enable=true",
		"PUT /v1/agent/force-leave/m1",
		`PUT /v1/catalog/register {"Node":"rds","Address":"db.example"}`,
		`PUT /v1/catalog/deregister {"Node":"rds"}`,
		"PUT /v1/session/create",
		"PUT /v1/session/renew/1",
		"PUT /v1/session/destroy/1",
	} {
		a.want(request, 403, bothFlags)
	}

	after := a.store.Snapshot().Records
	web := catalog.ServiceKey("m1", "web")
	if len(after) != len(before) || after[web] != before[web] {
		t.Errorf("got the records %v, want %v", after, before)
	}

	log, _ := os.ReadFile(logFile)
	if got := strings.Count(string(log), `route="PUT /v1/agent/service/register"`); got != 1 || !strings.Contains(string(log), bothFlags) {
		t.Errorf("got %d lines for the refused registrations, want 1 with both flags:\n%s", got, log)
	}

	server.Disconnect(a.cfg.Client)
	a.await("GET /readyz", 503, "")
	a.want(`PUT /v1/agent/service/register {"Name":"new"}`, 403, bothFlags)
	server.Reconnect(a.cfg.Client)
}

func TestClosedPortServesWhatChangesNoRegistration(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	a, _ := startClosed(t, server)

	a.await("GET /v1/health/service/web?passing", 200, `"web"`)
	for _, request := range []string{
		registerWeb,
		registerProbe(server),
		"GET /v1/agent/self",
		"GET /v1/agent/members",
		"GET /v1/catalog/datacenters",
		"GET /v1/status/leader",
		"GET /v1/status/peers",
		"GET /v1/session/list",
		"PUT /v1/agent/reload",
		`PUT /v1/agent/check/update/service:web {"Status":"passing"}`,
	} {
		a.want(request, 200, "")
	}

	for _, method := range []string{"PUT", "GET"} {
		for result, status := range map[string]int{"pass": 200, "warn": 429, "fail": 503} {
			a.want(method+" /v1/agent/check/"+result+"/service:web", 200, "")
			a.want("GET /v1/agent/health/service/id/web", status, "")
		}
	}

	a.want("PUT /v1/agent/check/pass/port", 400, "has no TTL")
	a.want("PUT /v1/agent/check/pass/other", 404, "Unknown check")
	a.want("PUT /v1/kv/key", 501, "no key-value store")
	a.want("PUT /v1/agent/leave", 404, "Invalid URL path")
}

func TestEitherFlagOpensThePort(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	for node, open := range map[string]func(*Config){
		"token":    func(c *Config) { c.Token = "sesame" },
		"insecure": func(c *Config) { c.Insecure = true },
	} {
		cfg := configOf(t, server, node)
		cfg.HasClusterToken = true
		open(&cfg)

		a := start(t, cfg)
		a.header.Set("X-Consul-Token", "sesame")
		a.want(registerWeb, 200, "")
	}
}

func TestClosedPortReportsThatProgramsNeedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changed := make(chan struct{})
		records := map[string]*catalog.Record{
			catalog.NodeKey("m1"):             {OnNode: "m1", Checks: []catalog.Check{{ID: catalog.NodeMaintenance}}},
			catalog.ServiceKey("m1", "web"):   {Service: &catalog.Service{}},
			catalog.ServiceKey("m1", "db"):    {Service: &catalog.Service{}, FromFile: true, Checks: []catalog.Check{{FromFile: true}}},
			catalog.ServiceKey("m1", "redis"): {Service: &catalog.Service{}, Container: &catalog.Container{}},
		}
		snapshot := func() catalog.Snapshot { return catalog.Snapshot{Records: records, Changed: changed} }

		problems := make(chan string, 1)
		want := func(text string) {
			t.Helper()
			if got := <-problems; got != text {
				t.Errorf("got the problem %q, want %q", got, text)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		port := newClosedPort(&Config{HasClusterToken: true})
		go port.report(ctx, snapshot, func(text string) { problems <- text })
		want("programs cannot change what they have registered for agent:m1, web@m1")

		records = nil
		close(changed)
		want("")

		_ = port.refuseWrite()
		refusedAt := time.Now()
		want("it has refused a write within the last hour")
		want("")
		if got := time.Since(refusedAt); got != time.Hour {
			t.Errorf("got the problem for %v, want an hour", got)
		}
	})
}
