package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/space"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// smallMemory holds a state of about 2.5 MB.
const smallMemory memory.Limit = 6 << 20

// startWithMemory starts a node for each limit. Their heap is as large as the estimate, because they share a process.
func (c *cluster) startWithMemory(limits ...memory.Limit) {
	for i, limit := range limits {
		c.startLimited(i+1, config.Config{BootstrapExpect: len(limits), Memory: limit})
	}
	c.awaitReady()
}

func (c *cluster) startLimited(i int, cfg config.Config) *runningNode {
	return c.startNodeWith(testNodeID(i), testHost(i), cfg, options{heap: func() space.Heap { return space.Heap{} }})
}

// guests returns a batch of people with about 3 KB of meta each.
func guests(round, count int, ttl time.Duration) wire.Registrations {
	meta := map[string]string{}
	for key := range 6 {
		meta[fmt.Sprint("k", key)] = strings.Repeat("m", 500)
	}

	var batch wire.Registrations
	for i := range count {
		id := fmt.Sprintf("guest-%d-%d", round, i)
		batch.Leases = append(batch.Leases, wire.NamedRegistration{ID: id, Registration: wire.Registration{Owner: id, Meta: meta, TTLMS: ttl.Milliseconds()}})
	}
	return batch
}

// receiveVisits leaves about 500 KB of history for each round.
func (c *cluster) receiveVisits(rounds int) {
	for round := range rounds {
		c.mustRequest(c.awaitLeader(), "POST", wire.PathRegistrations, guests(round, 50, 500*time.Millisecond), 200)
		sleep(time.Second)
	}
}

// historyBytes returns the estimate of the history on disk.
func historyBytes(r *runningNode) (bytes uint64) {
	usage := readReplica(r.Node, (*registry.Replica).Usage)
	for _, list := range usage.Lists() {
		bytes += list.Disk
	}
	return bytes
}

// fillRoom sends to the room of openChat until that is refused, and returns the refusal.
func (c *cluster) fillRoom(via *runningNode) string {
	for range 2000 {
		got, err := c.sendRequest(via, "POST", chatPath, map[string]any{"body": "hello"})
		if c.must(err); got.status != 201 {
			return string(got.body)
		}
	}
	return "no refusal"
}

func (c *cluster) wantWords(got string, want ...string) {
	c.t.Helper()
	for _, words := range want {
		if !strings.Contains(got, words) {
			c.t.Errorf("got %q, want %q in it", got, words)
		}
	}
}

// startAtRules starts a cluster of three nodes that know a rules level, and returns the leader.
func (c *cluster) startAtRules(level int) *runningNode {
	c.allowPreviousRules()
	for i := 1; i <= 3; i++ {
		c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Network: olderNetwork{c.peers.Host(testHost(i)), level}})
	}
	c.awaitReady()

	leader := c.awaitLeader()
	if got := int(leader.store.Rules()); got != level {
		c.t.Fatalf("got the rules level %d, want %d", got, level)
	}
	return leader
}

func TestHistoryGivesWayToMailAndGrowsBack(t *testing.T) {
	for name, rules := range map[string]int{"latest rules": core.LatestRules, "previous rules": core.BudgetRules - 1} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				r := c.startAtRules(rules)
				r.diskSize.Store(smallDiskSize)
				sleep(11 * time.Second)
				disk, _ := r.store.StateSpace()

				c.receiveVisits(12)
				if got := historyBytes(r); got > disk.Capacity*3/4 || got < disk.Capacity/4 || len(r.space.Shortages()) > 0 {
					t.Errorf("got %d bytes of history and the shortages %v, want about half of %d and none", got, r.space.Shortages(), disk.Capacity)
				}

				accepted := uint64(c.sendUntilRefused(r)) // in one instant, so the history cannot give way yet
				sleep(2 * time.Second)
				accepted += uint64(c.sendUntilRefused(r))
				sleep(2 * time.Second)
				if got := historyBytes(r); accepted < disk.Capacity*2/3 || got > disk.Capacity/8 || got == 0 {
					t.Errorf("got %d bytes of mail and %d of history, want most of %d for mail, and the floor", accepted, got, disk.Capacity)
				}

				for i := range 100 {
					c.mustCommit(r, &registry.DeleteMail{NS: "default", Mailbox: fmt.Sprint("box", i)})
				}
				c.receiveVisits(6)
				if got := historyBytes(r); got < disk.Capacity/4 {
					t.Errorf("after the mail was deleted: got %d bytes of history, want about half of %d", got, disk.Capacity)
				}

				sleep(10 * time.Second)
				before := r.store.Applied()
				sleep(30 * time.Second)
				if got := r.store.Applied() - before; got > 5 {
					t.Errorf("got %d entries in 30 quiet seconds, want at most 5", got)
				}
			})
		})
	}
}

func (c *cluster) mustCommit(r *runningNode, cmd registry.Command) {
	c.t.Helper()
	_, err := r.commit(c.t.Context(), cmd)
	c.must(err)
}

func TestMemoryRefusesMailAndThenGrants(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithMemory(smallMemory, smallMemory, 0)
		via := c.nodes["n3"]
		c.openChat()
		held := c.grantLease(via, "held", time.Hour)

		c.wantWords(c.fillRoom(via), "messages are refused", "the memory of n", "undelivered mail")

		var refusal string
		for round := 0; refusal == "" && round < 100; round++ {
			got, err := c.sendRequest(via, "POST", wire.PathRegistrations, guests(round, 10, time.Hour))
			if c.must(err); got.status != 200 {
				refusal = string(got.body)
			}
			sleep(300 * time.Millisecond)
		}
		c.wantWords(refusal, "registrations and messages are refused", "the memory of n")
		if usage := readReplica(via.Node, (*registry.Replica).Usage); usage.Leases.Memory+usage.Mail.Memory > smallMemory.ForState() {
			t.Errorf("got %+v, want at most %d bytes in memory", usage, smallMemory.ForState())
		}

		c.renewLease(via, "held", held.Epoch, 1)
		patch := &registry.Patch{NS: "default", ID: "held", Epoch: held.Epoch, State: new(lease.Draining)}
		c.mustCommit(via, patch)
		patch.Meta = &[]lease.Pair{{Key: "k", Value: strings.Repeat("m", 500)}}
		if _, err := via.commit(c.t.Context(), patch); err == nil {
			t.Error("a patch that enlarges a lease: got no error, want a refusal")
		}

		for i := range chatRoomSize {
			c.mustCommit(via, &registry.DeleteMail{NS: "default", Mailbox: fmt.Sprint("tab", i)})
		}
		sleep(3 * time.Second)
		c.grantLease(via, "later", time.Hour)
		c.mustRequest(via, "POST", chatPath, map[string]any{"body": "hello"}, 201)
		if got := c.awaitLeader().space.Shortages(); len(got) > 0 {
			t.Errorf("got the shortages %v, want none", got)
		}
	})
}

func TestStoppedVoterStillLimitsMailUnderANewLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithMemory(0, 0, smallMemory)
		c.openChat()
		sleep(6 * time.Second)
		c.killNode(c.nodes["n3"])
		sleep(spaceSeen)
		c.must(c.awaitLeader().Transfer(c.t.Context(), ""))

		c.wantWords(c.fillRoom(c.awaitLeader()), "the memory of n3")
		c.grantLease(c.awaitLeader(), "a", time.Hour)
	})
}

func TestEdgeWithLittleMemoryStepsAside(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithMemory(0)
		edge := c.startLimited(2, config.Config{Edge: true, Memory: smallMemory})
		c.awaitReady()

		c.receiveVisits(6)
		sleep(6 * time.Second)
		c.wantWords(string(c.mustRequest(edge, "GET", "/readyz", nil, 503).body), "memory")
		c.mustRequest(c.awaitLeader(), "POST", "/v1/mailboxes/a/messages", largeMessage, 201)
	})
}

func TestOtherFilesShrinkTheHistoryOnlyAfterTenMinutes(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNodeWith("n1", testHost(1), config.Config{BootstrapExpect: 1}, options{calm: 5})
		r.diskSize.Store(128 << 20)
		c.awaitReady()
		c.receiveVisits(20)
		before := historyBytes(r)

		r.diskNearlyFull.Store(true)
		sleep(9 * time.Minute)
		c.wantWords(string(c.mustRequest(r, "PUT", "/v1/leases/a", nil, 503).body), "registrations", "other files")
		if got := historyBytes(r); got != before {
			t.Errorf("after 9 minutes: got %d bytes of history, want %d", got, before)
		}

		sleep(12 * time.Minute)
		if got := historyBytes(r); got >= before/2 {
			t.Errorf("after 21 minutes: got %d bytes of history, want less than %d", got, before/2)
		}
	})
}

func TestHistoryDoesNotStopGrantsWhenOtherFilesLeaveLittle(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		eightPercent := func() (free, size uint64, err error) { return 75 << 20, 1 << 30, nil }
		r := c.startNodeWith("n1", testHost(1), config.Config{BootstrapExpect: 1}, options{freeSpace: eightPercent})
		c.awaitReady()

		c.receiveVisits(20)
		c.grantLease(r, "a", time.Hour)
		c.mustRequest(r, "POST", "/v1/mailboxes/a/messages", largeMessage, 201)
	})
}

func TestLargeDiskNeedsOnlyBytes(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		threePercent := func() (free, size uint64, err error) { return 30e9, 1e12, nil }
		r := c.startNodeWith("n1", testHost(1), config.Config{BootstrapExpect: 1}, options{freeSpace: threePercent})
		c.awaitReady()
		sleep(spaceSeen)

		c.grantLease(r, "a", time.Hour)
		c.takeBackup(r)
		if disk, _ := r.store.StateSpace(); disk.Capacity < 5e9 || len(r.space.Shortages()) > 0 {
			t.Errorf("got a capacity of %d bytes and the shortages %v, want at least 5 GB and none", disk.Capacity, r.space.Shortages())
		}
	})
}
