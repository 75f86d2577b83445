package interop

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// traefik is a running Traefik. Its views are those of its API.
type traefik struct {
	client
	web, api string // addresses of its entry points
}

// startTraefik runs Traefik in dir, and reads its servers at the given interval. providers is that
// section of its static configuration.
func startTraefik(t testing.TB, name, dir, providers string, interval time.Duration) *traefik {
	started := &traefik{client: client{name: name}, web: clustertest.Addr(t), api: clustertest.Addr(t)}
	config := providers + fmt.Sprintf(`
global: {checkNewVersion: false, sendAnonymousUsage: false}
api: {insecure: true, dashboard: false}
entryPoints: {web: {address: %q}, traefik: {address: %q}}
`, started.web, started.api)
	check(t, os.WriteFile(filepath.Join(dir, "static.yml"), []byte(config), 0o600))
	clustertest.StartProcess(t, name, newCommand(dir, "traefik", "--configFile", "static.yml"))
	started.poll(t, interval, started.readServers)
	return started
}

func (tr *traefik) readServers() (servers []string, err error) {
	text, err := fetch("http://"+tr.api+"/api/http/services?search=web", "")
	if err != nil {
		return nil, err
	}
	var services []struct {
		Name         string
		LoadBalancer struct{ Servers []struct{ URL string } }
	}
	err = json.Unmarshal([]byte(text), &services)
	for _, service := range services {
		if strings.HasPrefix(service.Name, "web@") {
			for _, server := range service.LoadBalancer.Servers {
				servers = append(servers, strings.TrimPrefix(server.URL, "http://"))
			}
		}
	}
	return servers, err
}

// startTraefikAt runs the provider consulCatalog with its defaults, apart from one setting.
func startTraefikAt(t *testing.T, m *machine, setting string) *traefik {
	providers := fmt.Sprintf("providers: {consulCatalog: {endpoint: {address: %q}, %s}}", m.addr, setting)
	return startTraefik(t, "Traefik at "+m.name+" with "+setting, t.TempDir(), providers, 100*time.Millisecond)
}

// waitForApps waits until Traefik has exactly these servers, and forwards requests to each.
func (tr *traefik) waitForApps(t *testing.T, apps ...*app) {
	t.Helper()
	var want []string
	for _, a := range apps {
		want = append(want, a.addr)
	}
	slices.Sort(want)
	tr.waitForServers(t, strings.Join(want, " "))
	retry(t, patience, func() error {
		var reached []string
		for range 2 * len(apps) {
			addr, err := fetch("http://"+tr.web, "web")
			if err != nil {
				return err
			}
			reached = append(reached, addr)
		}
		slices.Sort(reached)
		return sameElements("the apps behind "+tr.name, slices.Compact(reached), want)
	})
}

// TestTraefikFollowsAServiceThroughAgents runs the service web on two machines of a secured cluster.
// Two Traefiks on m1 follow it: one polls and one watches.
func TestTraefikFollowsAServiceThroughAgents(t *testing.T) {
	t.Parallel()
	testenv.NeedPrograms(t, "traefik")
	c := startCluster(t, layout{size: 3, secured: true})
	agent := c.startAgent(c.newAgent("m2", "--ttl", "4s"))
	m1, m2 := machineOf(c.startAgent(c.newAgent("m1"))), machineOf(agent)
	first, second := startApp(t), startApp(t)
	proxies := []*traefik{startTraefikAt(t, m1, "refreshInterval: 1s"), startTraefikAt(t, m1, "watch: true")}
	// expect returns the number of each Traefik's current view.
	expect := func(change string, apps ...*app) (views []int) {
		t.Helper()
		began := time.Now()
		for _, proxy := range proxies {
			proxy.waitForApps(t, apps...)
			views = append(views, len(proxy.history())-1)
		}
		t.Logf("%6d ms  %s", time.Since(began).Milliseconds(), change)
		return views
	}

	m1.register(t, "web", first, "1s")
	m2.register(t, "web", second, "1s")
	registered := expect("both register", first, second)
	second.failing.Store(true)
	expect("a check fails", first)
	second.failing.Store(false)
	expect("it passes again", first, second)

	agent.Kill()
	expect("an agent is killed", first)
	agent.Args = append(agent.Args, "--ttl", "15s")
	c.startAgent(agent)
	restored := expect("it starts again and restores its service", first, second)

	// Each agent begins at a random node, so in some runs this is also the node that it uses.
	c.makeLeader(c.nodes[0])
	c.nodes[0].Kill()
	third := startApp(t)
	m2.put(t, "/v1/agent/service/register", fmt.Sprintf(`{"ID":"web-2","Name":"web","Port":%d}`, third.port))
	expect("the leader is killed, and a third registers", first, second, third)
	for i, proxy := range proxies {
		proxy.checkKept(t, restored[i], second)
	}
	second.failing.Store(true)
	expect("a check fails under the new leader", first, third)
	for i, proxy := range proxies {
		proxy.checkKept(t, registered[i], first)
	}
}

// TestTraefikKeepsItsServersInAPartition cuts m2 off from the cluster for longer than its TTL.
func TestTraefikKeepsItsServersInAPartition(t *testing.T) {
	t.Parallel()
	testenv.NeedPrograms(t, "traefik")
	const query = "/v1/health/service/web?passing"
	c := startCluster(t, layout{size: 1})
	network := startCable(t, c.nodes[0].HTTP)
	agent := c.newAgent("m2", "--ttl", "4s")
	agent.Endpoints = []string{"http://" + network.addr}
	m1, m2 := machineOf(c.startAgent(c.newAgent("m1"))), machineOf(c.startAgent(agent))
	first, second, third := startApp(t), startApp(t), startApp(t)
	m1.register(t, "web", first, "1s")
	m2.register(t, "web", second, "1s")
	proxy := startTraefikAt(t, m2, "refreshInterval: 1s")
	proxy.waitForApps(t, first, second)
	before := len(proxy.history()) - 1

	network.cut(dropped)
	m1.waitForNodes(t, "/v1/health/service/web", "m1")
	retry(t, patience, func() error {
		header := m2.get(t, query, nil)
		if header.Get("X-Consul-KnownLeader") != "false" || header.Get("X-Consul-LastContact") == "0" {
			return fmt.Errorf("the view of m2 is not marked as stale: %v", header)
		}
		return nil
	})
	m2.waitForNodes(t, query, "m1", "m2")
	// Spring's health endpoint fails with either of these, and so would its check.
	m2.get(t, "/v1/status/leader", nil)
	m2.get(t, "/v1/catalog/services", nil)
	m2.put(t, "/v1/agent/service/register", fmt.Sprintf(`{"ID":"web-2","Name":"web","Port":%d}`, third.port))

	network.restore()
	m1.waitForNodes(t, query, "m1", "m2", "m2")
	proxy.waitForApps(t, first, second, third)
	proxy.checkKept(t, before, first)
	retry(t, patience, func() error {
		if header := m2.get(t, query, nil); header.Get("X-Consul-KnownLeader") != "true" {
			return fmt.Errorf("the view of m2 is still marked as stale: %v", header)
		}
		return nil
	})
}
