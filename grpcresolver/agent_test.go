package grpcresolver

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// The agent's gRPC checks are tested here, because the main module does not depend on grpc-go.
func TestAgentChecksGRPCServers(t *testing.T) {
	t.Parallel()
	statuses := health.NewServer()
	statuses.SetServingStatus("shop.Cart", healthpb.HealthCheckResponse_SERVING)
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	plain, bare := serveHealth(t, statuses), serveHealth(t, nil)
	secure := serveHealth(t, statuses, grpc.Creds(credentials.NewServerTLSFromCert(&web.TLS.Certificates[0])))

	agent, err := newCluster(t, clustertest.Build(t, "..")).Start().NewAgent("m1")
	must(t, err)
	must(t, cmp.Or(agent.Start(), agent.WaitReady(t.Context())))
	const unverified = `,"GRPCUseTLS":true,"TLSSkipVerify":true`
	checks := map[string]struct{ target, options, status, output string }{
		"server":     {plain, "", "passing", "gRPC check " + plain + ": success"},
		"slash":      {plain + "/", "", "passing", "success"},
		"cart":       {plain + "/shop.Cart", "", "passing", "success"},
		"tls":        {secure + "/shop.Cart", unverified, "passing", "success"},
		"unknown":    {plain + "/shop.Till", "", "critical", "code = NotFound desc = unknown service"},
		"no-health":  {bare, "", "critical", "code = Unimplemented"},
		"untrusted":  {secure, `,"GRPCUseTLS":true`, "critical", "failed to verify certificate"},
		"needs-tls":  {secure, "", "critical", "gRPC check"},
		"has-no-tls": {plain, unverified, "critical", "gRPC check"},
	}
	for name, c := range checks {
		body := fmt.Sprintf(`{"Name":%q,"Check":{"GRPC":%q,"Interval":"1s"%s}}`, name, c.target, c.options)
		req, err := http.NewRequest(http.MethodPut, "http://"+agent.Consul+"/v1/agent/service/register", strings.NewReader(body))
		must(t, err)
		res, err := http.DefaultClient.Do(req)
		must(t, err)
		if res.Body.Close(); res.StatusCode != http.StatusOK {
			t.Fatalf("register %s: %s", name, res.Status)
		}
	}
	for name, c := range checks {
		awaitCheck(t, agent.Consul, name, c.status, c.output)
	}

	agent.Kill()
	must(t, cmp.Or(agent.Start(), agent.WaitReady(t.Context())))
	statuses.SetServingStatus("shop.Cart", healthpb.HealthCheckResponse_NOT_SERVING)
	awaitCheck(t, agent.Consul, "cart", "critical", "serving status: NOT_SERVING")
	awaitCheck(t, agent.Consul, "tls", "critical", "serving status: NOT_SERVING")
	awaitCheck(t, agent.Consul, "server", "passing", "success")
}

// serveHealth returns the address of a server. Without statuses it has no health service.
func serveHealth(t *testing.T, statuses *health.Server, options ...grpc.ServerOption) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server := grpc.NewServer(options...)
	if statuses != nil {
		healthpb.RegisterHealthServer(server, statuses)
	}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

func awaitCheck(t *testing.T, agent, service, status, output string) {
	t.Helper()
	retry(t, time.Minute, func() error {
		res, err := http.Get("http://" + agent + "/v1/health/checks/" + service)
		must(t, err)
		defer res.Body.Close()
		var got []struct{ Type, Status, Output string }
		must(t, json.NewDecoder(res.Body).Decode(&got))
		if len(got) != 1 || got[0].Type != "grpc" || got[0].Status != status || !strings.Contains(got[0].Output, output) {
			return fmt.Errorf("%s has %v, want %s and %q", service, got, status, output)
		}
		return nil
	})
}
