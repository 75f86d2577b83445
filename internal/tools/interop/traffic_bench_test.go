//go:build linux

package interop

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	benchRounds = 3 // of each scenario
	benchDeaths = 7
)

// BenchmarkTraffic runs the scenarios of TestTrafficFlowsOnABadDay on rollcall and on Consul, with
// the same network between agents and servers, and prints a table.
func BenchmarkTraffic(b *testing.B) {
	testenv.NeedPrograms(b, "consul", "ip", "iptables", "nsenter")
	uplink := startVeth(b)
	results := &table{cells: map[string]string{}}
	b.Run("rollcall", func(b *testing.B) {
		c := startCluster(b, layout{size: 3, prepare: func(n *localcluster.Node) {
			n.HTTP, n.Launch = fmt.Sprint(serversIP, ":", portOf(n.HTTP)), uplink.launchServer
			n.Insecure = true
		}})
		f := startRollcallFleet(b, c, uplink)
		f.measure(b, "rollcall", results)
		f.measureScenario(b, deployWithRun("5s"), results)
	})
	b.Run("consul", func(b *testing.B) { startConsulFleet(b, uplink).measure(b, "Consul", results) })
	for _, row := range results.rows {
		fmt.Printf("| %s |%s\n", row, results.cells[row])
	}
}

// table grows by columns.
type table struct {
	rows  []string
	cells map[string]string
}

func (t *table) add(row, format string, args ...any) {
	if t.cells[row] == "" {
		t.rows = append(t.rows, row)
	}
	t.cells[row] += " " + fmt.Sprintf(format, args...) + " |"
}

// measure adds a column for each proxy.
func (f *fleet) measure(b *testing.B, system string, results *table) {
	for _, l := range f.loads {
		results.add("failed/sent", "%s, %s", system, l.proxy)
		results.add("---", "---")
	}
	for _, s := range slices.Concat(plannedWork, cuts) {
		f.measureScenario(b, s, results)
	}
	var listed []time.Duration
	used, totals := make([][]time.Duration, len(f.loads)), make([]tally, len(f.loads))
	for range benchDeaths {
		time.Sleep(3*time.Second + rand.N(2*time.Second)) // past Traefik's throttle, and out of step with heartbeats
		began := time.Now()
		listed = append(listed, f.killMachine(b))
		for i, l := range f.loads {
			sum := l.count(began)
			used[i] = append(used[i], sum.last)
			totals[i].failed += sum.failed
			totals[i].sent += sum.sent
		}
		f.reviveMachine(b)
	}
	for i, total := range totals {
		results.add(fmt.Sprint(benchDeaths, " dead machines"), "%d/%d", total.failed, total.sent)
		results.add("seconds listed", "%s", medianAndRange(listed))
		results.add("seconds in traffic", "%s", medianAndRange(used[i]))
	}
}

func (f *fleet) measureScenario(b *testing.B, s scenario, results *table) {
	began := time.Now()
	for range benchRounds {
		view := len(f.listed.history()) - 1
		if s.run(f, b); !s.deploys && f.listed.hasLost(view, f.hosts[1].web) {
			b.Logf("%s: a healthy instance left the list: %v", s.name, f.listed.history()[view:])
		}
	}
	for _, l := range f.loads {
		sum := l.count(began)
		if results.add(s.name, "%d/%d", sum.failed, sum.sent); sum.failed > 0 {
			b.Logf("%s: %s: %s", s.name, l.proxy, sum)
		}
	}
}

func medianAndRange(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("%.1f (%.1f–%.1f)", times[len(times)/2].Seconds(), times[0].Seconds(), times[len(times)-1].Seconds())
}

// startConsulFleet changes two defaults in Consul's favor: Raft has the timing for production, and
// an agent that is restarted does not leave.
func startConsulFleet(t testing.TB, uplink *veth) *fleet {
	f := &fleet{network: uplink}
	var join []string
	for range 3 {
		join = append(join, fmt.Sprint(serversIP, ":", portOf(clustertest.Addr(t))))
	}
	for i, gossip := range join {
		m, launch := prepareConsul(t, fmt.Sprint("n", i+1), map[string]any{
			"server": true, "bootstrap_expect": len(join), "performance": map[string]int{"raft_multiplier": 1},
			"bind_addr": serversIP, "client_addr": serversIP, "retry_join": join,
		}, map[string]int{"serf_lan": portOf(gossip), "dns": -1})
		m.addr, m.process.Launch = fmt.Sprint(serversIP, ":", portOf(m.addr)), uplink.launchServer
		launch()
		f.servers = append(f.servers, consulDaemon(m, launch))
	}
	for _, name := range []string{"m1", "m2"} {
		dns := clustertest.Addr(t)
		m, launch := prepareConsul(t, name,
			map[string]any{"bind_addr": hostsIP, "retry_join": join, "retry_interval": "1s", "leave_on_terminate": false},
			map[string]int{"serf_lan": portOf(clustertest.Addr(t)), "dns": portOf(dns)})
		f.hosts = append(f.hosts, &host{machine: m, agent: consulDaemon(m, launch), dns: dns})
	}
	// With stale reads, Traefik can miss a change that its watch has announced.
	f.startHosts(t, "stale: true", "stale: false")
	return f
}

// consulDaemon is ready when it reaches a leader that finds all servers healthy.
func consulDaemon(m *machine, launch func()) daemon {
	return daemon{m.process, syscall.SIGTERM, func(t testing.TB) {
		launch()
		retry(t, patience, func() error {
			text, err := fetch("http://"+m.addr+"/v1/operator/autopilot/health", "")
			var health struct{ FailureTolerance int }
			if err == nil && (json.Unmarshal([]byte(text), &health) != nil || health.FailureTolerance == 0) {
				return fmt.Errorf("the servers of Consul are not healthy: %s", text)
			}
			return err
		})
	}}
}
