//go:build linux

package interop

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

var (
	ttlRounds = flag.Int("rounds", 1, "TestPackagedTTLOutlastsFailovers: repetitions of each fault")
	ttlAgents = flag.Int("agents", 2, "TestPackagedTTLOutlastsFailovers: number of agents")
)

// TestPackagedTTLOutlastsFailovers takes the server that the first agent uses away for longer than
// the TTL. No machine may lose its lease.
func TestPackagedTTLOutlastsFailovers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, layout{size: 3})
	flags, ttl := readPackagedFlags(t)
	first := c.newAgent("m0", flags...)
	uplinks := c.connectByCables(first)
	c.startAgent(first)
	for i := 1; i < *ttlAgents; i++ {
		c.startAgent(c.newAgent(fmt.Sprint("m", i), flags...))
	}
	epochs := c.readMachineEpochs()
	for round := range *ttlRounds {
		for _, fault := range []struct {
			name          string
			leads, killed bool
		}{{"a killed leader", true, true}, {"a frozen leader", true, false}, {"a frozen follower", false, false}} {
			used := uplinks.inUse()
			victim, leader := c.nodes[used], c.nodes[(used+1)%len(c.nodes)]
			if fault.leads {
				leader = victim
			}
			c.makeLeader(leader)
			// A new leader extends deadlines. The fault comes after that, anywhere between two heartbeats.
			time.Sleep(ttl/3 + rand.N(ttl/3))
			if fault.killed {
				victim.Kill()
				time.Sleep(ttl * 3 / 2)
				check(t, victim.Start())
			} else {
				check(t, victim.Suspend())
				time.Sleep(ttl * 3 / 2)
				victim.Signal(syscall.SIGCONT)
			}
			clustertest.Await(t, patience, c.local.WaitReady)
			before := epochs
			epochs = c.readMachineEpochs()
			for id, epoch := range before {
				if epochs[id] != epoch {
					var history json.RawMessage
					c.call(victim, "GET", "/v1/leases/"+id+"/history?limit=3", "", &history)
					t.Errorf("round %d: %s lost its lease to %s (%s):\n%s", round, id, fault.name, victim.ID, history)
				}
			}
			t.Logf("round %d: %s (%s)", round, fault.name, victim.ID)
		}
	}
}

// readMachineEpochs returns the epochs of the agents' leases that have not ended, by id.
func (c *cluster) readMachineEpochs() map[string]uint64 {
	epochs := map[string]uint64{}
	for i := range *ttlAgents {
		var lease wire.Lease
		id := fmt.Sprint("agent:m", i)
		c.call(c.nodes[0], "GET", "/v1/leases/"+id+"?consistency=linearizable", "", &lease)
		if lease.Certificate == nil {
			epochs[id] = lease.Epoch
		}
	}
	return epochs
}
