package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/core"
)

// maxAheadMS bounds by how much an estimate runs ahead of the last entry: a leader proposes at least every 10 s.
const maxAheadMS = 15_000

// ClusterClock estimates the times of the cluster between two entries. Applying an entry never depends on it.
type ClusterClock struct {
	core    *core.State
	clock   clock
	applied LeaseTime // the lease clock when the last entry was applied
}

// ClusterNow estimates the cluster time: the time of the last entry, and the advance of the
// lease clock since then, at most 15 s.
func (c *ClusterClock) ClusterNow(mono time.Duration) uint64 {
	ahead := min(max(0, c.sinceEntry(mono)), maxAheadMS)
	return core.AddMS(c.core.ClusterMS, uint64(ahead))
}

// WallNow estimates the time on the leader's wall clock, in Unix milliseconds.
func (c *ClusterClock) WallNow(mono time.Duration) int64 {
	return c.core.Wall + int64(c.ClusterNow(mono)-c.core.ClusterMS)
}

func (c *ClusterClock) sinceEntry(mono time.Duration) LeaseTime {
	return c.clock.read(mono) - c.applied
}
