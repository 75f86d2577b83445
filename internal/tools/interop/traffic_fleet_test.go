//go:build linux

package interop

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// daemon is a server or an agent.
type daemon struct {
	*localcluster.Process
	restartSignal os.Signal
	start         func(testing.TB) // returns when the daemon is ready
}

func (d daemon) restart(t testing.TB) {
	d.Signal(d.restartSignal)
	waitForExit(t, d.Process)
	d.start(t)
}

func waitForExit(t testing.TB, p *localcluster.Process) {
	t.Helper()
	select {
	case <-p.Done():
	case <-time.After(patience):
		t.Fatalf("%s did not exit", p.Name)
	}
}

// host is a machine with one instance of web.
type host struct {
	*machine
	agent daemon
	dns   string // the address of its agent's DNS server
	web   *app
}

// fleet is three servers and two hosts, of rollcall or of Consul. Traefik and HAProxy run on the
// first host, under load.
type fleet struct {
	servers   []daemon
	endpoints []string // of rollcall's servers
	hosts     []*host
	network   network

	loads  []*load
	listed *client // the passing instances, according to the agent of the first host
}

// startRollcallFleet runs agents with the flags of the packages. Without a network it uses cables.
func startRollcallFleet(t testing.TB, c *cluster, between network) *fleet {
	f := &fleet{endpoints: c.local.Endpoints(), network: between}
	for _, n := range c.nodes {
		f.servers = append(f.servers, daemon{n.Process, syscall.SIGTERM, func(t testing.TB) {
			check(t, n.Start())
			clustertest.Await(t, patience, c.local.WaitReady)
		}})
	}
	flags, _ := readPackagedFlags(t)
	agents := []*localcluster.Agent{c.newAgent("m1", flags...), c.newAgent("m2", flags...)}
	if between == nil {
		f.network = c.connectByCables(agents...)
	}
	for _, agent := range agents {
		h := &host{machine: machineOf(agent), dns: clustertest.Addr(t)}
		agent.Args = append(agent.Args, "--dns-addr", h.dns)
		h.agent = daemon{agent.Process, syscall.SIGUSR2, func(testing.TB) { c.startAgent(agent) }}
		f.hosts = append(f.hosts, h)
	}
	f.startHosts(t)
	return f
}

// startHosts returns when both proxies send requests to both hosts. changes are pairs of old and new
// text for the recipe of Traefik.
func (f *fleet) startHosts(t testing.TB, changes ...string) {
	testenv.NeedPrograms(t, "traefik", "haproxy")
	for _, h := range f.hosts {
		h.agent.start(t)
		h.web = h.startInstance(t, "web")
	}
	first := f.hosts[0]
	f.listed = &client{name: "the agent of " + first.name}
	f.listed.poll(t, 50*time.Millisecond, first.readPassing)
	providers := readRecipe(t, "traefik-consul.yml", append(changes, "127.0.0.1:8500", first.addr)...)
	f.loads = []*load{
		startLoad(t, "Traefik", startTraefik(t, "Traefik", t.TempDir(), providers, time.Second).web),
		startLoad(t, "HAProxy", startHAProxy(t, first.dns)),
	}
	f.waitForTraffic(t, f.instances()...)
}

// readRecipe returns a file of deploy/integrations, after replacing pairs of old and new text.
func readRecipe(t testing.TB, name string, pairs ...string) string {
	text := readFile(t, filepath.Join("../../../deploy/integrations", name))
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("%s does not contain %q", name, pair[0])
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return text
}

// startHAProxy runs the recipe with an agent's DNS, and returns the proxy's address.
func startHAProxy(t testing.TB, dns string) string {
	dir, addr := t.TempDir(), clustertest.Addr(t)
	config := readRecipe(t, "haproxy.cfg", ":8080", addr, "127.0.0.1:8600", dns)
	check(t, os.WriteFile(filepath.Join(dir, "haproxy.cfg"), []byte(config), 0o600))
	clustertest.StartProcess(t, "HAProxy", newCommand(dir, "haproxy", "-db", "-n", "1000", "-f", "haproxy.cfg"))
	return addr
}

// startInstance starts an app, and registers it as an instance of web.
func (h *host) startInstance(t testing.TB, id string) *app {
	a := startApp(t)
	h.put(t, "/v1/agent/service/register", fmt.Sprintf(`{"ID":%q,"Name":"web","Address":"127.0.0.1","Port":%d,
		"Tags":["traefik.enable=true"],"Check":{"HTTP":"http://%s/health","Interval":"1s","Timeout":"10s"}}`, id, a.port, a.addr))
	return a
}

func (h *host) readPassing() (addrs []string, err error) {
	text, err := fetch("http://"+h.addr+"/v1/health/service/web?passing&stale", "")
	if err != nil {
		return nil, err
	}
	var entries []api.ServiceEntry
	err = json.Unmarshal([]byte(text), &entries)
	for _, entry := range entries {
		addrs = append(addrs, fmt.Sprint(entry.Service.Address, ":", entry.Service.Port))
	}
	return addrs, err
}

// instances returns the address of each host's instance, followed by more.
func (f *fleet) instances(more ...string) []string {
	return append([]string{f.hosts[0].web.addr, f.hosts[1].web.addr}, more...)
}

// waitForTraffic waits until exactly these addresses are listed and get the requests of both
// proxies. It returns the time since which they are listed.
func (f *fleet) waitForTraffic(t testing.TB, addrs ...string) time.Time {
	t.Helper()
	began := time.Now()
	for _, l := range f.loads {
		l.waitForApps(t, began, addrs)
	}
	return f.listed.waitForServers(t, strings.Join(slices.Sorted(slices.Values(addrs)), " "))
}

// waitForDiscovery adds an instance to the second host and removes it again. A proxy that follows
// both changes has also applied every wrong list that came before them.
func (f *fleet) waitForDiscovery(t testing.TB) {
	t.Helper()
	f.waitForTraffic(t, f.instances(f.hosts[1].startInstance(t, "canary").addr)...)
	f.hosts[1].put(t, "/v1/agent/service/deregister/canary", "")
	f.waitForTraffic(t, f.instances()...)
}
