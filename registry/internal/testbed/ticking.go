package testbed

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// TickingBench is a bench with a clock that ticks.
type TickingBench struct {
	*Bench
	Waiting func(epoch, seq uint64) bool
}

// Decide lists the overdue leases, marks those that have a waiting renewal, and returns the
// decisions about them.
func Decide(r *registry.Replica, mono time.Duration, limit int, waiting func(epoch, seq uint64) bool) (*registry.Expire, []*registry.Hold) {
	overdue := r.Expiry().ListOverdue(mono, limit)
	for i := range overdue {
		s := &overdue[i]
		s.Heard = waiting != nil && waiting(s.Epoch, s.Seq)
	}
	return r.Decide(mono, limit, overdue)
}

// NewTickingBench returns a replica that serves in term 1.
func NewTickingBench(t *testing.T) *TickingBench {
	c := &TickingBench{Bench: NewBench(t)}
	c.R.Expiry().Tick(0)
	c.Serve()
	return c
}

func (c *TickingBench) Serve() {
	c.R.Expiry().Lead(c.At.Term)
	c.ApplyOne(&registry.Serve{Term: c.At.Term, ClusterID: "c"})
}

// Tick lets one tick pass and returns the leases that the tracker would expire.
func (c *TickingBench) Tick() *registry.Expire {
	c.Mono += expiry.TickEvery
	c.R.Expiry().Tick(c.Mono)
	x, holds := Decide(c.R, c.Mono, 100, c.Waiting)
	if len(holds) > 0 {
		c.T.Fatalf("at %v held: %+v", c.Mono, holds[0])
	}
	return x
}
