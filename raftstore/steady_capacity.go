package raftstore

import (
	"sync"
	"time"
)

// steadyAfter is how long the capacity of a disk must stay lower before the steady capacity follows it.
const steadyAfter = 10 * time.Minute

// steadyAllowances is the steady capacity of a disk that other files have filled, in multiples of
// StateSpace.Allowance. Tombstones get an eighth of that capacity, which leaves a quarter of the
// allowance for pending mail.
const steadyAllowances = 6

// steadyCapacity follows the capacity of a disk up at once, and down only after steadyAfter. It starts
// at the capacity of the empty disk. The zero value is ready.
type steadyCapacity struct {
	mu      sync.Mutex
	value   uint64
	since   time.Time // every capacity since then was below value; zero before the first measurement
	highest uint64    // of those capacities
}

// note takes a measured capacity, and the capacity that the same disk would have without other files.
func (c *steadyCapacity) note(now time.Time, capacity, whenEmpty uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.highest = max(c.highest, capacity)
	switch {
	case c.since.IsZero() || c.value > whenEmpty:
		c.settle(now, whenEmpty)
	case capacity >= c.value || now.Sub(c.since) >= steadyAfter:
		c.settle(now, min(c.highest, whenEmpty))
	}
}

func (c *steadyCapacity) settle(now time.Time, value uint64) {
	c.value = value
	c.since = now
	c.highest = 0
}

func (c *steadyCapacity) load() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}
