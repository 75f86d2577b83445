//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"strings"
	"testing"
)

var runRow = row{
	name: "run",
	prepare: func(t *testing.T, dir string) {
		buildGo(t, dir+"/web", "./testdata/web")
		writeStart(t, dir, strings.ReplaceAll(readBlock(t, "docs/guides/discovery.md", "sh", "--drain-wait"), "8081", "${PORT:-8081}"))
	},
	cells: server{port: 8081, killed: "SIGKILL", panicked: "exit code 2", broken: "exit code 1"}.cells(
		[]string{"deploy_on_one_machine", "panic", "outage"},
		cell{name: "deploy_on_one_machine", run: deployOnOneMachine},
	),
}

// deployOnOneMachine restarts instances that share an address, each as soon as the other one is listed again.
// nginx cannot balance those, because it reads no ports from DNS.
func deployOnOneMachine(s *site) {
	f := &fleet{site: s, cluster: s.startCluster()}
	balancers, m := s.startBalancers(0), s.newMachine()
	start := func(port int) *instance {
		return &instance{m.start(fmt.Sprint("web-", port), "bash start", fmt.Sprint("PORT=", port)), m, fmt.Sprint(m.Addr, ":", port)}
	}
	f.add(start(8081), start(8082))
	f.traffic = s.startTraffic(balancers)

	for _, port := range []int{8081, 8082, 8081, 8082} {
		s.step("restarting the instance at port %d", port)
		f.takeOldest().Stop(timeout)
		f.add(start(port))
	}
	f.expectNoIncident()
	f.traffic.expectNoFailure()
}
