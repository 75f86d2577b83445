package link

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// cuts knows when the agent was last cut off from the cluster.
type cuts struct {
	mu       sync.Mutex // guards the fields below
	from, to time.Time
}

// sameCutWithin is the longest contact that does not part two cuts.
const sameCutWithin = 5 * time.Second

// note records a cut that has lasted until now.
func (c *cuts) note(length time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if from := now.Add(-length); from.Before(c.from) || from.Sub(c.to) > sameCutWithin {
		c.from = from
	}
	c.to = now
}

// watchLease notes a cut while the renewal of a lease is overdue, until ctx ends. A long poll can
// outlast a cut in which leases expire. Such a cut takes over 60 % of their TTL, because holders
// renew after a third.
func (c *cuts) watchLease(ctx context.Context, lease *clientsdk.Lease) {
	remaining := private.Of(lease).Remaining
	overdue := lease.TTL() * 2 / 5
	for backoff.Sleep(ctx, max(remaining()-overdue, min(overdue/8, time.Second))) {
		if left := remaining(); left <= overdue && lease.Epoch() != 0 {
			c.note(lease.TTL() - left)
		}
	}
}

// LastCut returns when the agent was last cut off from the cluster, or zero times.
func (l *Link) LastCut() (from, to time.Time) {
	l.cuts.mu.Lock()
	defer l.cuts.mu.Unlock()
	return l.cuts.from, l.cuts.to
}
