package oracle

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	consulVersion = "Consul v1.7.3" // the rules know its old habits
	nodeName      = "n1"
	startTimeout  = time.Minute
)

// machine starts programs on reserved ports of loopback, and stops them when the test ends.
type machine struct {
	t         *testing.T
	ports     localcluster.Ports
	processes []*localcluster.Process
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t}
	t.Cleanup(m.ports.Release)
	return m
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *machine) port() int {
	port, err := m.ports.Reserve()
	check(m.t, err)
	return port
}

func (m *machine) addr() string { return localcluster.Loopback(m.port()) }

// start runs a program without the environment, which may name the developer's own cluster.
func (m *machine) start(program string, args ...string) {
	dir := m.t.TempDir()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir}
	p := &localcluster.Process{Name: filepath.Base(program) + " " + args[0], LogFile: filepath.Join(dir, "log")}
	check(m.t, p.Start(cmd))
	m.t.Cleanup(p.Kill)
	m.processes = append(m.processes, p)
}

// await repeats a request until its response contains a text.
func (m *machine) await(s *side, line, text string) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), startTimeout)
	defer cancel()
	return localcluster.Poll(ctx, m.processes, func(ctx context.Context) error {
		if got := encode(s.send(ctx, line).fields); !strings.Contains(got, text) {
			return fmt.Errorf("%s: want %s in %s", line, text, got)
		}
		return nil
	})
}

func (m *machine) startConsul() *side {
	version, err := exec.Command("consul", "version").Output()
	if !strings.HasPrefix(string(version), consulVersion+"\n") {
		m.t.Fatalf("want %s in PATH, such as from micromamba install -c conda-forge consul=1.7.3; found %q (%v)", consulVersion, version, err)
	}
	httpPort, dnsPort := m.port(), m.port()
	m.start("consul", "agent", "-dev", "-bind", "127.0.0.1", "-node", nodeName, "-log-level", "err", "-hcl", fmt.Sprintf(`
		disable_update_check = true
		disable_coordinates = true
		connect { enabled = false }
		ports { http = %d, dns = %d, server = %d, serf_lan = %d, serf_wan = -1, grpc = -1 }`, httpPort, dnsPort, m.port(), m.port()))
	s := &side{http: localcluster.Loopback(httpPort), dns: localcluster.Loopback(dnsPort)}
	check(m.t, m.await(s, "GET health/service/consul?passing", "consul-network-segment")) // the agent has synced its node
	// Until a service has ended, Consul moves the index of unknown services with every registration.
	check(m.t, m.await(s, `PUT catalog/register < {"Node":"first","Address":"10.1.0.1","Service":{"Service":"first"}}`, `"status":200`))
	return s
}

func (m *machine) rollcall() string {
	path, err := filepath.Abs(cmp.Or(os.Getenv("ROLLCALL_BIN"), "../../../../bin/rollcall"))
	check(m.t, err)
	if _, err := os.Stat(path); err != nil {
		m.t.Fatalf("%v: run make build, or set ROLLCALL_BIN", err)
	}
	return path
}

// startShared starts a server whose shared node stands for Consul's agent.
func (m *machine) startShared() *side {
	s := &side{http: m.addr(), dns: m.addr()}
	m.start(m.rollcall(), "dev", "--http-addr", m.addr(), "--dns-addr", s.dns, "--dns-zone", "consul", "--consul-addr", s.http, "--consul-node", nodeName)
	check(m.t, m.await(s, "GET health/node/"+nodeName, "serfHealth"))
	return s
}

// startAgent starts an agent and a server for it. Both serve DNS.
func (m *machine) startAgent() *side {
	s, cluster := &side{http: m.addr(), dns: m.addr(), agentDNS: m.addr()}, m.addr()
	m.start(m.rollcall(), "dev", "--http-addr", cluster, "--dns-addr", s.dns, "--dns-zone", "consul")
	m.start(m.rollcall(), "agent", "--addr", "http://"+cluster, "--consul-addr", s.http, "--dns-addr", s.agentDNS,
		"--node", nodeName, "--advertise", "127.0.0.1", "--data-dir", m.t.TempDir())
	check(m.t, m.await(s, "GET health/node/"+nodeName, "serfHealth"))
	return s
}
