//go:build e2e

package e2e_test

import (
	"testing"
	"time"
)

// Each alert has the count of devices, so it shows what the leader has learned from the disk or the backup.
func TestFleetIsCountedAfterARestartAndARestore(t *testing.T) {
	t.Parallel()
	g := newCronGuide(t)
	register := func(id string) { g.sh(0, "rollcall register "+id+" --owner "+id+" --service valves --ttl 1h") }

	register("valve-1")
	register("valve-2")
	register("valve-3")
	g.sh(0, "rollcall expect service valves --min 3 --grace 1s")
	g.sh(0, "rollcall cluster backup fleet.backup")

	g.nodes[0].kill()
	g.nodes[0].start()
	g.nodes.awaitReady(t, 30*time.Second)
	g.sh(0, "rollcall evict valve-1")
	g.awaitAlert("service valves is degraded: 2 of 3 devices online")

	g.sh(0, "rollcall cluster restore fleet.backup --yes")
	g.sh(0, "rollcall expect service valves --min 5 --grace 1s")
	g.awaitAlert("service valves is degraded: 3 of 5 devices online")
}
