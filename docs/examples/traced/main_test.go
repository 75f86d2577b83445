package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// startNode starts a secured node that logs requests, and returns the configuration of an admin.
func startNode(t *testing.T) (*localcluster.Node, clientsdk.Config) {
	c := clustertest.New(t, localcluster.Config{
		Binary: clustertest.Build(t, "../../.."), Size: 1, Args: []string{"--log-level", "debug", "--log-format", "json"},
	}).Secure().Start()
	return c.Nodes[0], clientsdk.Config{Endpoints: c.Addrs(), Token: c.AdminToken}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheNodeLogsTheExamplesTraceAndSpans(t *testing.T) {
	node, config := startNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var spans bytes.Buffer
	id, err := run(ctx, config, &spans) // Register waits for the node
	check(t, err)
	node.Stop(time.Minute) // which flushes its log
	log, err := os.ReadFile(node.LogFile)
	check(t, err)

	var got []string
	for text := range bytes.Lines(log) {
		var line struct {
			Msg, Route, Action string
			TraceID            string `json:"trace_id"`
			SpanID             string `json:"span_id"`
		}
		if json.Unmarshal(text, &line) != nil || line.TraceID == "" {
			continue
		}
		if line.TraceID != id.String() || !strings.Contains(spans.String(), `"SpanID":"`+line.SpanID+`"`) {
			t.Errorf("no span of the trace %s belongs to %s", id, text)
		}
		got = append(got, line.Msg+" "+line.Route+line.Action)
	}
	for _, want := range []string{"request POST /v1/leases", "request GET /v1/alive", "request DELETE /v1/leases/{id}", "audit leave"} {
		if !slices.Contains(got, want) {
			t.Errorf("the trace has the lines %q, but not %q", got, want)
		}
	}
}

func TestHeartbeatsAndBackgroundRequestsGetNoSpan(t *testing.T) {
	inSpan := trace.ContextWithSpanContext(t.Context(), trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}}))
	if isWorthASpan(httptest.NewRequestWithContext(inSpan, http.MethodPost, "/v1/leases/a/heartbeat", nil)) {
		t.Error("a heartbeat gets a span")
	}
	if isWorthASpan(httptest.NewRequest(http.MethodGet, "/healthz", nil)) {
		t.Error("a request outside any trace gets a span")
	}
}
