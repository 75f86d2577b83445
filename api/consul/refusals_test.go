package consul

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/registry"
)

// fullNode refuses every command.
type fullNode struct{ *testNode }

func (fullNode) Do(context.Context, registry.Command, func()) (registry.Result, error) {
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
		families, err := metrics.Gather()
		got := map[string]float64{}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				if count := m.GetCounter().GetValue(); count > 0 && family.GetName() == "rollcall_refusals_total" {
					got[m.GetLabel()[0].GetValue()] = count
				}
			}
		}
		if want := "map[disk_full:1 invalid_request:1 not_found:1]"; fmt.Sprint(got) != want || err != nil {
			t.Errorf("refusals: %v, %v; want %s", got, err, want)
		}
	})
}
