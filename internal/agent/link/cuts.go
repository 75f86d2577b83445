package link

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// cuts knows when the agent was last cut off from the cluster.
type cuts struct{ last atomic.Pointer[time.Time] }

func (c *cuts) note() { c.last.Store(new(time.Now())) }

// watchLease notes a cut while the renewal of a lease is overdue, until ctx ends. A long poll can
// outlast a cut in which leases expire. Such a cut takes over 60 % of their TTL, because holders
// renew after a third.
func (c *cuts) watchLease(ctx context.Context, lease *clientsdk.Lease) {
	overdue := lease.TTL() * 2 / 5
	for backoff.Sleep(ctx, max(lease.Remaining()-overdue, min(overdue/8, time.Second))) {
		if lease.Remaining() <= overdue && lease.Epoch() != 0 {
			c.note()
		}
	}
}

// LastCut returns when the agent was last cut off from the cluster, or the zero time.
func (l *Link) LastCut() time.Time {
	if last := l.cuts.last.Load(); last != nil {
		return *last
	}
	return time.Time{}
}
