package ops

import (
	"context"
	"errors"
	"net/http"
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
	result, err := s.Commit(ctx, c)
	s.Access.AuditPing(who, c, &result, err)
	if err != nil {
		return nil, false, err
	}
	if err := refusedPing(c, &result); err != nil {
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
func refusedPing(c *registry.Ping, result *registry.Result) error {
	if result.Code == registry.TooMuchMeta {
		return problem.Invalid(params.Meta, "the lease would have more than %d pairs of meta: remove some with meta.KEY=", registry.MaxMetaPairs)
	}
	err := problem.OfResult(result, c.NS, c.ID, 0)
	if p, ok := errors.AsType[*wire.Problem](err); ok && result.Code == registry.Taken {
		p.Status = http.StatusConflict // a ping has no precondition that could fail
		p.Detail += ", and its holder renews it with heartbeats: a ping does not change such a lease. Ping another id, or end that lease first"
	}
	return err
}
