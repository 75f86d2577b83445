package metrics

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func TestRoutesAreCountedByStatus(t *testing.T) {
	reg := prometheus.NewRegistry()
	m, err := New(reg)
	if err != nil {
		t.Fatal(err)
	}
	route := m.Route("GET /")
	for _, status := range []int{200, 404, 200} {
		route.Observe(status, time.Millisecond)
	}
	w := httptest.NewRecorder()
	promhttp.HandlerFor(reg, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	for _, want := range []string{
		`rollcall_http_requests_total{code="200",route="GET /"} 2`, `rollcall_http_requests_total{code="404",route="GET /"} 1`,
		`rollcall_http_request_duration_seconds_count{route="GET /"} 3`, "rollcall_watch_events_total 0",
	} {
		if !strings.Contains(w.Body.String(), "\n"+want+"\n") {
			t.Errorf("no line %s in\n%s", want, w.Body)
		}
	}
	if _, err := New(reg); err == nil {
		t.Error("the metrics were registered twice")
	}
}
