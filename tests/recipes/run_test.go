//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

var runRow = row{
	name: "run",
	prepare: func(t *testing.T, dir string) {
		buildGo(t, dir+"/web", "./testdata/web")
		writeStart(t, dir, strings.ReplaceAll(readBlock(t, "docs/guides/discovery.md", "sh", "--drain-wait"), "8081", "${PORT:-8081}"))
	},
	cells: server{port: 8081, killed: "SIGKILL", panicked: "exit code 2", broken: "exit code 1"}.cells(
		[]string{"deploy_on_one_machine", "panic", "outage", "upgrade"},
		cell{name: "deploy_on_one_machine", run: deployOnOneMachine},
		cell{name: "deploy_beside_a_cut_off_node", run: deployBesideCutOffNode},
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

// deployBesideCutOffNode replaces both instances while the first node reaches clients, but no other node.
// Its list stays old, so the balancers' agent must move to another node.
func deployBesideCutOffNode(s *site) {
	v := server{port: 8081}
	f := v.startFleet(s)

	s.step("cutting off the first node")
	first := f.cluster.machines[0]
	for _, other := range f.cluster.machines[1:] {
		_, err := first.DropFrom(other.Addr)
		check(s, err)
		_, err = first.DropTo(other.Addr)
		check(s, err)
	}
	time.Sleep(ttl)

	for range 2 {
		f.add(v.start(s))
		f.stopOldest()
	}
	f.expectNoIncident()
	f.traffic.expectNoFailure()
}
