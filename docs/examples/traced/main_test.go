package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

// startNode starts a secured node that logs requests, and returns the configuration of an admin.
func startNode(t *testing.T) (*localcluster.Node, clientsdk.Config) {
	dir, text := t.TempDir(), []byte(secret.New())
	binary, secretFile := filepath.Join(dir, "rollcall"), filepath.Join(dir, "secret")
	if out, err := exec.Command("go", "build", "-C", "../../..", "-o", binary, "./cmd/rollcall").CombinedOutput(); err != nil {
		t.Fatalf("build rollcall: %v\n%s", err, out)
	}
	keys, err := secret.Parse(text)
	check(t, err)
	check(t, os.WriteFile(secretFile, text, 0o600))
	cluster, err := localcluster.New(localcluster.Config{
		Binary: binary, Dir: dir, Size: 1, Args: []string{"--secret-file", secretFile, "--log-level", "debug", "--log-format", "json"},
	})
	check(t, err)
	t.Cleanup(cluster.Close)
	check(t, cluster.Start())
	node := cluster.Nodes[0]
	return node, clientsdk.Config{Endpoints: []string{node.HTTP}, Token: keys.AdminTokens()[0].Text()}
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
