package service

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
)

func startMonitor(t *testing.T, s *State) *Monitor {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "of_the_node"}))
	m, err := ServeMonitor("127.0.0.1:0", MonitorHandler(s, NewMetrics(s, registry)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

func checkResponse(t *testing.T, m *Monitor, request string, wantStatus int, want string) (body string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+m.Addr()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host, r.Close = "any.example", true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != wantStatus || !strings.Contains(string(text), want) {
		t.Errorf("%s: want %d %q, got %d %.300q, %v", request, wantStatus, want, response.StatusCode, text, err)
	}
	return string(text)
}

func TestMonitorFollowsTheState(t *testing.T) {
	s := NewState()
	m := startMonitor(t, s)
	checkResponse(t, m, "GET /healthz", 200, "ok")
	checkResponse(t, m, "GET /readyz", 503, "loading")
	if text := checkResponse(t, m, "GET /metrics", 200, "rollcall_ready 0"); strings.Contains(text, "of_the_node") {
		t.Error("the metrics of a node that is not open were read")
	}
	n := observeFake(t, s, vitals{})
	checkResponse(t, m, "GET /readyz", 200, "ready")
	checkResponse(t, m, "HEAD /readyz", 200, "")
	checkResponse(t, m, "GET /metrics", 200, "of_the_node 0")
	checkResponse(t, m, "POST /healthz", 405, "")
	checkResponse(t, m, "GET /v1/alive", 404, "")
	checkResponse(t, m, "GET /debug/pprof/", 404, "")
	n.set(vitals{status: api.Status{Ready: errNoLeader}})
	checkResponse(t, m, "GET /healthz", 200, "ok")
	checkResponse(t, m, "GET /readyz", 503, `"code":"no_leader"`)
	stuck := errors.New("stuck")
	n.set(vitals{status: api.Status{Leader: "n1", Ready: stuck, Stuck: stuck}})
	checkResponse(t, m, "GET /healthz", 503, "stuck")
	checkResponse(t, m, "GET /readyz", 503, `"code":"too_stale"`)
}

func TestIdleConnectionsDoNotLockProbesOut(t *testing.T) {
	m := startMonitor(t, NewState())
	for range 2 * maxConnections {
		conn, err := net.Dial("tcp", m.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	checkResponse(t, m, "GET /healthz", 200, "ok")
}

func TestTakenMonitorPortNamesTheSetting(t *testing.T) {
	if _, err := ServeMonitor(startMonitor(t, NewState()).Addr(), http.NotFoundHandler()); err == nil || !strings.Contains(err.Error(), "--monitor-addr") {
		t.Errorf("got %v", err)
	}
}
