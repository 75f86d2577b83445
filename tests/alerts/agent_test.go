//go:build deploy && linux

package alerts_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const agentsJob = "rollcall-agents"

const agentServices = `
services:
  - {name: shop, check: {http: "%[1]s/shop", interval: 1s}}
  - {name: blog, check: {http: "%[1]s/broken", interval: 1s}}
`

// startAgent starts an agent with a check that passes and one that fails. The result has the agent as its only
// target. Nobody scrapes its server, whose outage would fire an alert.
func startAgent(t *testing.T) *cluster {
	t.Helper()
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	t.Cleanup(site.Close)

	services := filepath.Join(t.TempDir(), "services.yaml")
	write(t, services, fmt.Sprintf(agentServices, site.URL))

	server := clustertest.New(t, localcluster.Config{Binary: rollcall, Size: 1}).Start()
	addr := clustertest.Addr(t)
	agent, err := server.NewAgent("watcher", "--services", services, "--monitor-addr", addr)
	check(t, err)
	check(t, agent.Start())
	return &cluster{Cluster: server, job: agentsJob, targets: []string{addr}}
}

func checkAgent(t *testing.T, m *monitor, c *cluster) {
	for _, expr := range []string{
		`rollcall_agent_check_status{check="service:shop", service="shop", type="http"} == 0`,
		`rollcall_agent_check_status{service="blog"} == 2`,
		`rollcall_agent_check_duration_seconds{service="shop"} > 0`,
		`rollcall_agent_check_failures_total{service="blog"} > 20`, // by then the rules have run several times
	} {
		m.awaitData(t, expr)
	}
	m.checkQuiet(t, c)
}
