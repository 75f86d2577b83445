// Package steady smooths a capacity that other programs or a burst can lower for a while.
package steady

import (
	"sync"
	"time"
)

// after is how long a capacity must stay lower before the steady capacity follows it.
const after = 10 * time.Minute

// Capacity follows a capacity up at once, and down only after ten minutes. It starts
// at the capacity that nothing has lowered. The zero value is ready.
type Capacity struct {
	mu      sync.Mutex
	value   uint64
	since   time.Time // every capacity since then was below value; zero before the first measurement
	highest uint64    // of those capacities
}

// Note takes a measured capacity, and the capacity if nothing lowered it.
func (c *Capacity) Note(now time.Time, capacity, whenEmpty uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.highest = max(c.highest, capacity)
	switch {
	case c.since.IsZero() || c.value > whenEmpty:
		c.settle(now, whenEmpty)
	case capacity >= c.value || now.Sub(c.since) >= after:
		c.settle(now, min(c.highest, whenEmpty))
	}
}

func (c *Capacity) settle(now time.Time, value uint64) {
	c.value = value
	c.since = now
	c.highest = 0
}

// Load returns the steady capacity.
func (c *Capacity) Load() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}
