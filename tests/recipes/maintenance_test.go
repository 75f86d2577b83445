//go:build deploy && linux

package recipes_test

import (
	"strings"
	"testing"
)

// A probe falls into each restart, so the service is still critical when its drain ends.
const (
	maintenanceInterval = "interval: 10s"
	maintenanceStart    = "START_SECONDS=11"
)

var maintenanceRow = row{
	name: "maintenance",
	prepare: func(t *testing.T, dir string) {
		const page = "docs/guides/agent.md"
		buildGo(t, dir+"/web", "./testdata/web")
		writeFile(t, dir, "deploy", readBlock(t, page, "sh", "rollcall drain"))
		writeFile(t, dir, "services.yaml", strings.Replace(readBlock(t, page, "yaml", "interval: 2s"), "interval: 2s", maintenanceInterval, 1))

		// These two stand in for systemd. Like its restart, this one returns when the new process exists.
		writeFile(t, dir, "unit", `while :; do PORT=8000 ./web & echo $! >"$PID_FILE"; wait; export `+maintenanceStart+"; done\n")
		writeFile(t, dir, "systemctl", `#!/bin/sh
			old=$(cat "$PID_FILE"); kill "$old"
			while [ "$(cat "$PID_FILE")" = "$old" ]; do sleep 0.1; done`)
	},
	cells: []cell{{name: "deploy", run: deployByMaintenance}},
}

// deployByMaintenance runs the script on two machines, on the second as soon as it has ended on the first.
func deployByMaintenance(s *site) {
	s.startCluster()
	balancers := s.startBalancers(8000)
	machines := []*machine{s.newMachine(), s.newMachine()}
	for _, m := range machines {
		m.start("web", "sh unit", "PID_FILE="+m.Dir+"/pid")
		m.start("agent", "rollcall agent --services services.yaml --data-dir "+m.Dir+"/agent")
	}
	s.awaitListed(machines[0].Addr+":8000", machines[1].Addr+":8000")
	traffic := s.startTraffic(balancers)

	for _, m := range machines {
		s.step("deploying on %s", m.Addr)
		script := m.start("deploy", `env PATH="$PWD:$PATH" ./deploy`, "PID_FILE="+m.Dir+"/pid")
		if <-script.Done(); script.Stop(timeout) != 0 {
			s.Fatal("the script has failed")
		}
	}

	s.expectNoIncident()
	traffic.expectNoFailure()
}
