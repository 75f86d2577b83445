package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// site is two machines, m1 and m2, and the DNS server of their catalog.
type site struct {
	m1, m2   *machine
	dns      string
	isConsul bool
}

// TestReplays sends the requests that four programs send with their default settings, and checks
// what each program reads from the responses. The same replays run against Consul, which shows
// that they expect what Consul gives.
func TestReplays(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *site{"rollcall": startRollcallSite, "consul": startConsulSite} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			killMachine := s.prepareMachineDeath(t)
			var replays sync.WaitGroup
			for name, replay := range map[string]func(*testing.T){
				"Spring": s.replaySpring, "SpringConfig": s.replaySpringConfig,
				"Nomad": s.replayNomad, "Ocelot": s.replayOcelot,
			} {
				replays.Go(func() { t.Run(name, replay) })
			}
			replays.Wait()
			t.Run("APISIX", s.replayAPISIX) // alone, because it watches the whole catalog
			t.Run("MachineDies", killMachine)
		})
	}
}

func startRollcallSite(t *testing.T) *site {
	c := startCluster(t, layout{size: 1})
	return &site{
		m1:  machineOf(c.startAgent(c.newAgent("m1"))),
		m2:  machineOf(c.startAgent(c.newAgent("m2", "--ttl", "6s"))),
		dns: c.nodes[0].dns,
	}
}

// startConsulSite runs a server as m1 and a client as m2.
func startConsulSite(t *testing.T) *site {
	testenv.NeedPrograms(t, "consul")
	s := &site{dns: clustertest.Addr(t), isConsul: true}
	gossip := clustertest.Addr(t)
	s.m1 = startConsul(t, "m1", map[string]any{"server": true, "bootstrap": true, "performance": map[string]int{"raft_multiplier": 1}},
		map[string]int{"serf_lan": portOf(gossip), "dns": portOf(s.dns)})
	s.m2 = startConsul(t, "m2", map[string]any{"retry_join": []string{gossip}, "retry_interval": "200ms"},
		map[string]int{"serf_lan": portOf(clustertest.Addr(t)), "dns": -1})
	retry(t, patience, func() error {
		text, err := fetch("http://"+s.m2.addr+"/v1/catalog/nodes", "")
		var nodes []struct{}
		if err == nil && (json.Unmarshal([]byte(text), &nodes) != nil || len(nodes) != 2) {
			return fmt.Errorf("the nodes of Consul are %s", text)
		}
		return err
	})
	return s
}

func startConsul(t *testing.T, name string, config map[string]any, ports map[string]int) *machine {
	config["bind_addr"] = "127.0.0.1"
	m, launch := prepareConsul(t, name, config, ports)
	launch()
	return m
}

// prepareConsul returns a machine and a function that starts its Consul, with the same data each time.
func prepareConsul(t testing.TB, name string, config map[string]any, ports map[string]int) (*machine, func()) {
	dir, addr := t.TempDir(), clustertest.Addr(t)
	ports["http"], ports["server"], ports["serf_wan"] = portOf(addr), portOf(clustertest.Addr(t)), -1
	config["ports"], config["disable_update_check"] = ports, true
	text, err := json.Marshal(config)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "config.json"), text, 0o600))
	p := clustertest.NewProcess(t, "consul "+name)
	return &machine{name, addr, p}, func() {
		check(t, p.Start(newCommand(dir, "consul", "agent", "-node", name, "-data-dir", "data", "-config-file", "config.json")))
	}
}

func portOf(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }

func (s *site) resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, s.dns)
	}}
}

// waitForDNS waits until the SRV records of a service have the ports of exactly these apps.
func (s *site) waitForDNS(t *testing.T, service string, apps ...*app) {
	t.Helper()
	retry(t, patience, func() error {
		_, records, err := s.resolver().LookupSRV(t.Context(), "", "", service+".service.consul.")
		if failure, ok := errors.AsType[*net.DNSError](err); err != nil && !(ok && failure.IsNotFound) {
			return err
		}
		var got, want []string
		for _, record := range records {
			got = append(got, fmt.Sprint(record.Port))
		}
		for _, a := range apps {
			want = append(want, fmt.Sprint(a.port))
		}
		return sameElements("the ports of "+service+" in DNS", got, want)
	})
}

// prepareMachineDeath registers a Spring application on both machines, and returns a test that
// kills the agent of m2. Nothing deregisters the application there, and its check never fails.
func (s *site) prepareMachineDeath(t *testing.T) func(*testing.T) {
	first, second := startApp(t), startApp(t)
	s.m1.put(t, "/v1/agent/service/register", springRegistration("cart", first))
	s.m2.put(t, "/v1/agent/service/register", springRegistration("cart", second))
	return func(t *testing.T) {
		s.waitForDNS(t, "cart", first, second)
		s.m2.process.Kill()
		s.waitForDNS(t, "cart", first)
		s.m1.waitForNodes(t, "/v1/health/service/cart?passing=1", "m1")
	}
}
