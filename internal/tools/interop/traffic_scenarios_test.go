//go:build linux

package interop

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// scenario is an event that should fail no request. It ends with both hosts in traffic.
type scenario struct {
	name    string
	run     func(*fleet, testing.TB)
	deploys bool // it takes the hosts' instances off the list
}

var (
	plannedWork = []scenario{
		{name: "rolling deploy", run: (*fleet).deployWithMaintenance, deploys: true},
		{name: "restart of the agents", run: (*fleet).restartAgents},
		{name: "rolling restart of the servers", run: (*fleet).restartServers},
	}
	cuts = []scenario{
		{name: "cut, connections refused", run: func(f *fleet, t testing.TB) { f.cutOffServers(t, refused) }},
		{name: "cut, packets dropped", run: func(f *fleet, t testing.TB) { f.cutOffServers(t, dropped) }},
	}
)

// deployWithRun has no counterpart in Consul.
func deployWithRun(wait string) scenario {
	return scenario{name: "rollcall run --drain-wait " + wait, run: func(f *fleet, t testing.TB) { f.stopWithDrainWait(t, wait) }}
}

// deployWithMaintenance replaces one instance after the other. The new one has another port, so
// that HAProxy's attempts to connect again cannot hide a request to the old one.
func (f *fleet) deployWithMaintenance(t testing.TB) {
	for i, h := range f.hosts {
		h.put(t, "/v1/agent/service/maintenance/web?enable=true", "")
		f.waitForTraffic(t, f.hosts[1-i].web.addr)
		h.web.stop()
		h.web = h.startInstance(t, "web")
		h.put(t, "/v1/agent/service/maintenance/web?enable=false", "")
		f.waitForTraffic(t, f.instances()...)
	}
}

// appVariable makes the test program an app that listens at the variable's value.
const appVariable = "INTEROP_APP_ADDR"

func TestMain(m *testing.M) {
	if addr := os.Getenv(appVariable); addr != "" {
		go func() {
			log.Fatal(http.ListenAndServe(addr, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, addr) })))
		}()
		_, _ = io.Copy(io.Discard, os.Stdin) // ends with the test
		return
	}
	m.Run()
}

// stopWithDrainWait starts and stops a third instance, whose process dies at once on SIGTERM.
func (f *fleet) stopWithDrainWait(t testing.TB, wait string) {
	self, err := os.Executable()
	check(t, err)
	addr := clustertest.Addr(t)
	cmd := newCommand(t.TempDir(), findRollcall(t), "run", "--addr", strings.Join(f.endpoints, ","), "--service", "web",
		"--tag", "traefik.enable=true", "--address", addr, "--check", "http://"+addr, "--drain-wait", wait, "--", self)
	cmd.Env = append(cmd.Env, appVariable+"="+addr)
	_, err = cmd.StdinPipe()
	check(t, err)
	run := clustertest.StartProcess(t, "rollcall run", cmd)
	f.waitForTraffic(t, f.instances(addr)...)
	run.Signal(syscall.SIGTERM)
	waitForExit(t, run)
	f.waitForTraffic(t, f.instances()...)
}

func (f *fleet) restartAgents(t testing.TB) {
	for _, h := range f.hosts {
		h.agent.restart(t)
	}
	f.waitForDiscovery(t)
}

func (f *fleet) restartServers(t testing.TB) {
	for _, server := range f.servers {
		server.restart(t)
	}
	f.waitForDiscovery(t)
}

// cutOffServers separates both agents from all servers for two TTLs. It lasts at least one more,
// in which agents keep the instances that the cut has removed.
func (f *fleet) cutOffServers(t testing.TB, how outage) {
	_, ttl := readPackagedFlags(t)
	f.network.cut(how)
	time.Sleep(2 * ttl)
	f.network.restore()
	time.Sleep(ttl)
	f.waitForDiscovery(t)
}

// killMachine kills the second host, waits until the proxies avoid it, and returns how long it
// stayed listed. Its app responds with 503, so that every request that is sent there counts.
func (f *fleet) killMachine(t testing.TB) time.Duration {
	began := time.Now()
	f.hosts[1].agent.Kill()
	f.hosts[1].web.failing.Store(true)
	return f.waitForTraffic(t, f.hosts[0].web.addr).Sub(began)
}

func (f *fleet) reviveMachine(t testing.TB) {
	f.hosts[1].web.failing.Store(false)
	f.hosts[1].agent.start(t)
	f.waitForTraffic(t, f.instances()...)
}
