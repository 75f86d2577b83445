//go:build e2e

package e2e_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// TestLastReleaseWorksWithNewNodes starts the Go client, the agent and the commands of the last
// release against a cluster of this build.
func TestLastReleaseWorksWithNewNodes(t *testing.T) {
	old := lastRelease(t)
	sdkProgram := old.build(t, "sdkclients")
	t.Parallel()
	c := startCluster(t, 3)
	c.awaitRules(t)

	sdk := startSDKClients(t, sdkProgram, c.endpoints())
	agent := old.startAgent(t, c, "service: {name: web, port: 8080}")
	var first wire.Lease
	eventually(t, time.Minute, "the agent registers its service", func() bool {
		return get(c[0].endpoint(), wire.PathLeases+"/web@m1", &first).ok()
	})

	for _, step := range []struct{ command, want string }{
		{"register db-1 --service db --address 127.0.0.1:5432 --ttl 1h", "db-1"},
		{"register phone --owner ann --ttl 1h", "phone"},
		{"alive db", "db-1"},
		{"owners", "ann"},
		{"run --service batch --id batch-1 -- printenv ROLLCALL_ID", "batch-1"},
		{"history batch-1", "left"},
		{"lock nightly -- printenv ROLLCALL_LOCK", "nightly"},
		{"ping backup --ttl 25h -- echo saved", "saved"},
		{"jobs", "backup"},
		{"send db-1 hello", ""},
		{"recv db-1 --ack --wait 30s", "hello"},
		{"why db-1", "db-1"},
		{"status", ""},
		{"cluster status", "n3"},
	} {
		out, code := c.commandWith(old.binary, strings.Fields(step.command)...)
		if code != 0 || !strings.Contains(out, step.want) {
			t.Errorf("%s: got the exit code %d and %q, want 0 and %q", step.command, code, out, step.want)
		}
	}

	eventually(t, time.Minute, "the agent lists a service of another client", func() bool {
		return strings.Contains(download(t, "http://"+agent.Consul+"/v1/health/service/db"), "db-1")
	})
	throughout(t, oldAgentTTL+time.Second, "the agent's service keeps its lease", func() bool {
		var lease wire.Lease
		insist("GET", c[0].endpoint(), wire.PathLeases+"/web@m1", nil, &lease)
		return lease.Epoch == first.Epoch && lease.Certificate == nil
	})
	sdk.check(t, c)
}

const oldAgentTTL = 10 * time.Second

// startAgent starts the release's agent on the machine m1, with a file of services.
func (r release) startAgent(t *testing.T, c cluster, services string) *localcluster.Agent {
	t.Helper()
	dir := t.TempDir()
	servicesFile := filepath.Join(dir, "services.yaml")
	writePrivateFile(t, servicesFile, services)

	agent := &localcluster.Agent{
		Process:   clustertest.NewProcess(t, "agent"),
		Node:      "m1",
		Binary:    r.binary,
		DataDir:   filepath.Join(dir, "data"),
		Endpoints: c.endpoints(),
		Consul:    clustertest.Addr(t),
		Args:      []string{"--services", servicesFile, "--advertise", "127.0.0.1", "--ttl", oldAgentTTL.String()},
	}
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	clustertest.Await(t, time.Minute, agent.WaitReady, agent.Process)
	return agent
}
