//go:build deploy && linux

package conformance_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/proxytest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// path is a way from the holders to a cluster.
type path struct {
	name      string
	cluster   *faultyCluster
	endpoints []string
	token     string
	caFile    string
	balancer  *localcluster.Process // nil unless the path is a TCP balancer
}

// startPaths starts the clusters, and then the proxies, whose first probes thus succeed. The HTTP
// proxies lead to the open cluster, because with TLS they would notice a frozen node by its handshakes.
// ROLLCALL_UPGRADE_FROM takes their configurations from the manual of that release.
func startPaths(t *testing.T, fault clusterFault, open, secured *faultyCluster) []*path {
	t.Helper()
	testenv.NeedPrograms(t, "nginx", "haproxy", "caddy", "openssl")
	programs := proxytest.Programs()
	var ports []int
	var urls []string
	for i := range programs {
		ports = append(ports, clustertest.Port(t))
		urls = append(urls, proxytest.URL(ports[i]))
	}
	for _, n := range open.Nodes {
		n.Args = append(n.Args, "--allowed-hosts", strings.Join(urls, ","))
		n.Insecure = true
	}
	open.start(t, fault)
	secured.start(t, fault)

	paths := []*path{{name: "direct", cluster: open, endpoints: open.Endpoints()}}
	for i, program := range programs {
		program.Release = os.Getenv("ROLLCALL_UPGRADE_FROM")
		site := proxytest.Site{Root: root, Port: ports[i], Nodes: open.Addrs()}
		paths = append(paths, &path{
			name:      program.Name,
			cluster:   open,
			endpoints: []string{urls[i]},
			caFile:    program.Start(t, site).CAFile,
		})
	}

	// The second balancer sends all connections to the victim, until it removes that node.
	return append(paths,
		startBalancer(t, "tcp", secured, "inter 2s fall 2 rise 2", ""),
		startBalancer(t, "pinned", secured, "inter 1s fall 2 rise 2", "backup"))
}

// startBalancer starts a TCP balancer that leaves the connections of a removed node open, and has no
// fallback. others is the option of the nodes that are not the victim.
func startBalancer(t *testing.T, name string, c *faultyCluster, probes, others string) *path {
	t.Helper()
	addr := clustertest.Addr(t)
	balancer := startHAProxy(t, addr,
		"balance roundrobin",
		"option httpchk",
		"http-check send meth GET uri /readyz ver HTTP/1.1 hdr host localhost",
		"default-server check check-ssl verify none "+probes,
		"server n1 "+c.Nodes[0].HTTP+" "+others,
		"server n2 "+c.Nodes[1].HTTP+" "+others,
		"server victim "+c.victim.HTTP)
	return &path{name: name, cluster: c, endpoints: []string{addr}, token: c.AdminToken, balancer: balancer}
}

// startHAProxy passes the TCP connections of an address on, as further lines of its configuration say.
func startHAProxy(t *testing.T, addr string, lines ...string) *localcluster.Process {
	t.Helper()
	testenv.NeedPrograms(t, "haproxy")
	head := []string{"listen tcp", "mode tcp", "timeout connect 2s", "timeout client 5m", "timeout server 5m", "bind " + addr}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	must(t, os.WriteFile(file, []byte(strings.Join(slices.Concat(head, lines), "\n")+"\n"), 0o600))
	return clustertest.StartProcess(t, "haproxy", exec.Command("haproxy", "-db", "-f", file))
}

func (p *path) env() []string {
	return []string{
		"ROLLCALL_ADDR=" + strings.Join(p.endpoints, ","),
		"ROLLCALL_TOKEN=" + p.token,
		"ROLLCALL_CACERT=" + p.caFile,
	}
}

// awaitOpen waits until the path leads to the cluster.
func (p *path) awaitOpen(t *testing.T) {
	t.Helper()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: p.endpoints, Token: p.token, CACert: p.caFile})
	must(t, err)
	defer client.Close()

	clustertest.Await(t, timeout, func(ctx context.Context) error {
		_, err := client.Alive(ctx, clientsdk.Query{}, clientsdk.Linearizable)
		return err
	})
}

// checkVictimWasRemoved shows that the fault has taken effect, if the path is a TCP balancer.
func (p *path) checkVictimWasRemoved(t *testing.T) {
	t.Helper()
	if p.balancer == nil {
		return
	}

	log, err := os.ReadFile(p.balancer.LogFile)
	must(t, err)
	if !strings.Contains(string(log), "tcp/victim is DOWN") {
		t.Errorf("the balancer %s has never removed the victim", p.name)
	}
}
