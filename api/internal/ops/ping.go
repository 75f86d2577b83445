package ops

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// PingLease commits a ping, and returns the lease as a read would show it: a wire.Lease, or after
// a failure a wire.Gone. created is true if the ping made the id alive.
func (s *Service) PingLease(ctx context.Context, who access.Caller, c *registry.Ping) (lease any, created bool, err error) {
	if err := s.RequireRules(ctx, registry.PingRules, "ping"); err != nil {
		return nil, false, err
	}
	if err := s.Access.AuthorizePing(ctx, who, c); err != nil {
		return nil, false, err
	}
	result, err := s.Commit(ctx, c)
	s.Access.AuditPing(who, c, &result, err)
	if err != nil {
		return nil, false, err
	}
	if err := s.refusedPing(c, &result); err != nil {
		return nil, false, err
	}
	if c.Failed {
		return render.Gone(result.Certificate), false, nil
	}
	shown := render.Lease(result.Lease, result.RemainingMS, nil)
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		shown.Flapping = replica.Flapping(c.NS, c.ID, replica.ClusterNow(mono))
	})
	return shown, result.Created, nil
}

// refusedPing returns the problem for a Ping that was applied, or nil.
func (s *Service) refusedPing(c *registry.Ping, result *registry.Result) error {
	switch result.Code {
	case registry.TooMuchMeta:
		return problem.Invalid(params.Meta, "the lease would have more than %d pairs of meta: remove some with meta.KEY=", registry.MaxMetaPairs)
	case registry.Taken:
		p := wire.NewProblem(wire.CodeSuperseded, fmt.Sprintf(
			"%q was registered with epoch %d and is renewed by heartbeats, so a ping cannot change it: ping another id, or end that lease first",
			c.ID, result.Lease.Epoch))
		p.CurrentEpoch = result.Lease.Epoch
		return p
	}
	return s.refusal(result, c.NS, c.ID, 0)
}
