package node

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

func TestAThrowawayNodeIgnoresTheElectionTimeoutAndAFullDisk(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.readyTimeout = time.Second // with this multiplier, another node waits 10 s for its first election
		n := c.startNodeWith(testNodeID(1), testHost(1), config.Config{Throwaway: true, TimeoutMultiplier: 50, Join: []string{}},
			options{freeSpace: func() (free, size uint64, err error) { return 0, 1 << 30, nil }})
		c.awaitReady()
		if n.store.FreeSpaceLow() {
			c.t.Error("the disk counts as nearly full")
		}
	})
}
