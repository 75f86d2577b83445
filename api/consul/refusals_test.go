package consul

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// fullNode refuses every command.
type fullNode struct{ *testNode }

func (fullNode) Do(context.Context, registry.Command, api.CommitOptions) (registry.Result, error) {
	return registry.Result{}, api.ErrDiskFull
}

func TestRequestsAreCountedAndTracedLikeThoseOfTheNodesOwnAPI(t *testing.T) {
	const traceID, spanID = "0123456789abcdef0123456789abcdef", "00000000000000a1"
	synctest.Test(t, func(t *testing.T) {
		var lines strings.Builder
		log := slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelDebug}))
		n, metrics := newTestNode(t), prometheus.NewRegistry()
		server, err := api.New(api.Config{Node: viewOnlyNode{n: n}, Registry: metrics, Logger: log, Access: api.AccessConfig{Audit: log}})
		if err != nil {
			t.Fatal(err)
		}
		n.cfg.Access = server
		n.want(`PUT agent/service/register {"Name":"web"}`, 200)
		r := httptest.NewRequest("PUT", "http://localhost/v1/agent/service/deregister/web", nil)
		r.Header.Set("traceparent", "00-"+traceID+"-"+spanID+"-01")
		server.IntegrationServer(n).Handler.ServeHTTP(httptest.NewRecorder(), r)
		ids := " trace_id=" + traceID + " span_id=" + spanID
		for _, want := range []string{"msg=audit" + ids + " action=leave", "msg=request" + ids + ` route="PUT /v1/agent/service/deregister/{name...}" status=200`} {
			if !strings.Contains(lines.String(), want) {
				t.Errorf("the log lacks %s:\n%s", want, &lines)
			}
		}

		n.want("PUT agent/check/pass/unknown", 404)
		n.want("PUT agent/service/register {", 400)
		n.node = fullNode{n}
		n.want(`PUT agent/service/register {"Name":"db"}`, 429)
		n.want("GET catalog/services?dc=other", 500)
		n.want("GET acl/tokens", 404)
		families, err := metrics.Gather()
		got := map[string]float64{}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				if count := m.GetCounter().GetValue(); count > 0 && family.GetName() == "rollcall_refusals_total" {
					got[m.GetLabel()[0].GetValue()] = count
				}
			}
		}
		if want := "map[disk_full:1 invalid_request:1 not_found:3]"; fmt.Sprint(got) != want || err != nil {
			t.Errorf("refusals: %v, %v; want %s", got, err, want)
		}
	})
}

func TestEveryRefusalIsLoggedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines strings.Builder
		n, metrics := newTestNode(t), prometheus.NewRegistry()
		gate, err := api.New(api.Config{Node: viewOnlyNode{n: n}})
		if err != nil {
			t.Fatal(err)
		}
		if n.Server, err = New(Config{Node: n, Access: n, Registry: metrics, Logger: slog.New(slog.NewTextHandler(&lines, nil))}); err != nil {
			t.Fatal(err)
		}
		token := wire.TokenPrefix + strings.Repeat("a", 16) + "_" + strings.Repeat("a", 43)
		for range 3 {
			n.want(register+`{"Name":"web","Check":{"HTTP":"http://web/","Interval":"1s"}}`, 400, "`rollcall agent`")
		}
		n.want("PUT agent/maintenance?enable=true", 501, "`rollcall agent`")
		n.want("PUT agent/check/pass/"+token+"?token=secret", 404)
		n.want("GET acl/info/secret", 404)
		n.want("PUT kv/x", 501)
		if w := n.send("POST catalog/services"); w.Code != 405 || w.Header().Get("Allow") != "HEAD, GET" {
			t.Errorf("POST: %d, %v", w.Code, w.Header())
		}
		gate.IntegrationServer(n).Handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "http://rebound.example/v1/agent/self", nil))
		n.want("GET kv/x", 404) // no refusal
		time.Sleep(logRefusalEvery)
		n.want(register+"{", 400)

		log := lines.String()
		for _, want := range []string{
			`route="PUT /v1/agent/service/register" path=/v1/agent/service/register client=192.0.2.1:1234 status=400 reason="Invalid check: a server`,
			`route=none path=/v1/acl/info `, "status=405", "status=403", `route="PUT /v1/kv/"`, "suppressed=2",
		} {
			if !strings.Contains(log, want) {
				t.Errorf("the log lacks %s", want)
			}
		}
		if strings.Count(log, "\n") != 8 || strings.Contains(log, "secret") || strings.Contains(log, token) {
			t.Errorf("want 8 lines without a token:\n%s", log)
		}
		families, err := metrics.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range families[0].GetMetric() {
			got = append(got, fmt.Sprint(m.GetLabel()[0].GetValue(), " ", m.GetLabel()[1].GetValue(), " ", m.GetCounter().GetValue()))
		}
		want := "400 PUT /v1/agent/service/register 4, 403 none 1, 404 PUT /v1/agent/check/pass/{name...} 1, 404 none 1, 405 none 1, " +
			"501 PUT /v1/agent/maintenance 1, 501 PUT /v1/kv/ 1"
		if strings.Join(got, ", ") != want {
			t.Errorf("counted %q", got)
		}
	})
}

func TestAnOrdinaryStartAndStopLogNoRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var err error
		n := newTestNode(t)
		if n.Server, err = New(Config{Node: n, Access: n, Logger: slog.New(slog.NewTextHandler(&log, nil))}); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		go n.Run(ctx)
		synctest.Wait()

		caughtUp := n.status
		n.status = api.Status{}
		n.want("GET catalog/services?stale", 500, "has not caught up")
		n.status = caughtUp

		index := n.send("GET health/service/web").Header().Get("X-Consul-Index")
		n.want("GET health/service/web?wait=5m&index="+index, 500, "Shutting down")
		if log.Len() > 0 {
			t.Errorf("the start or the stop logged:\n%s", &log)
		}

		n.status = api.Status{}
		n.want("GET catalog/services?stale", 500, "has not caught up")
		if !strings.Contains(log.String(), "level=WARN") {
			t.Error("a node that has not caught up after a minute logs no warning")
		}
	})
}
