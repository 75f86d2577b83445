package doctor

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// serveMetrics starts a healthy single node whose metrics come from a handler.
func serveMetrics(t *testing.T, metrics http.HandlerFunc) string {
	fake := &clitest.FakeNode{Responses: map[string]string{
		"GET /readyz":     "ok",
		"GET /v1/node":    `{}`,
		"GET /v1/alive":   `{"alive":[]}`,
		"GET /v1/cluster": `{"cluster_id":"c1","leader":"n1","nodes":[{"id":"n1","role":"leader","gossip":"alive"}]}`,
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, "n1")
		w.Header().Set(wire.HeaderLeader, "n1")
		w.Header().Set(wire.HeaderStaleness, "0")
		if r.URL.Path == wire.PathMetrics {
			metrics(w, r)
			return
		}
		fake.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestDoctorReadsMetrics(t *testing.T) {
	for _, test := range []struct {
		sample, want, unwanted string
		code                   int
	}{
		{"rollcall_foreign_nodes 3", `fail +cluster +n1 sees 3 nodes of another cluster\n.*empty its data directory`, "all nodes belong", exit.Failed},
		{"rollcall_foreign_nodes 0", `ok +cluster +all nodes belong`, "warn", exit.Done},
		{"rollcall_config_reload_success 0", `warn +config +n1 could not reload.*\n.*--check-config`, "another cluster", exit.Done},
		{"rollcall_config_reload_success 1", `ok +cluster`, "warn", exit.Done},
	} {
		t.Run(test.sample, func(t *testing.T) {
			addr := serveMetrics(t, func(w http.ResponseWriter, _ *http.Request) {
				_, _ = w.Write([]byte("# TYPE " + strings.Fields(test.sample)[0] + " gauge\n" + test.sample + "\n"))
			})
			out, _ := rollcall.Run(t, test.code, "doctor", "--addr", addr)
			if !regexp.MustCompile(test.want).MatchString(out) || strings.Contains(out, test.unwanted) {
				t.Errorf("want %q and no %q in:\n%s", test.want, test.unwanted, out)
			}
		})
	}
}

func TestDoctorGivesUpOnSlowMetrics(t *testing.T) {
	addr := serveMetrics(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	expectFinding(t, addr, `warn +metrics +n1 did not send its metrics within 3s`)
}
