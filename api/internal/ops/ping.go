package ops

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// PingLease commits a ping, and returns the lease as a read would show it: a wire.Lease, or after
// a failure and for a paused job a wire.Gone. created is true if the ping made the id alive.
func (s *Service) PingLease(ctx context.Context, who access.Caller, from netip.Addr, r job.Report) (l any, created bool, err error) {
	r.Plain = r.Timing.IsZero() && !r.AwaitRetry
	_, result, err := s.ReportRun(ctx, who, from, r)
	if err != nil {
		return nil, false, err
	}
	if result.Lease == nil && result.EndRecord == nil { // the job is down, and this report neither clears that nor counts yet, so no lease has changed
		result.EndRecord = &lease.EndRecord{NS: r.Ping.NS, ID: r.Ping.ID, Cause: lease.CauseLeft, Failed: true}
		s.Node.View(func(replica *registry.Replica, _ time.Duration) {
			if last, kept := replica.History().EndRecord(r.Ping.NS, r.Ping.ID); kept {
				result.EndRecord = &last
			}
		})
	}
	if result.Lease == nil {
		return render.Gone(result.EndRecord), false, nil
	}
	shown := render.Lease(result.Lease, result.RemainingMS, nil)
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		shown.Flapping = replica.History().Flapping(r.Ping.NS, r.Ping.ID, replica.ClusterNow(mono))
	})
	return shown, result.Created, nil
}

// ReportRun commits what a job says about a run.
func (s *Service) ReportRun(ctx context.Context, who access.Caller, from netip.Addr, r job.Report) (*job.Job, registry.Result, error) {
	if err := s.completePing(ctx, from, &r.Ping); err != nil {
		return nil, registry.Result{}, err
	}

	return s.ChangeJob(ctx, who, r.Ping.NS, r.Ping.ID, func(j *job.Job) error {
		r := r
		if err := s.Access.AuthorizePing(who, &r.Ping, j); err != nil {
			return err
		}
		return j.Report(r, s.Limits.MaxPingTTL)
	})
}

// ChangeJob commits a change of a job. It starts over when another write was first, until ctx ends.
func (s *Service) ChangeJob(ctx context.Context, who access.Caller, ns, id string, change func(*job.Job) error) (*job.Job, registry.Result, error) {
	for caughtUp := false; ctx.Err() == nil; caughtUp = true {
		j := job.Load(s.Node.View, ns, id)
		var err error
		if caughtUp || !who.BoundToServices() {
			err = change(j)
		}
		if !caughtUp && (err != nil || !j.IsPlain() || who.BoundToServices()) { // a refusal, a deadline and a permission need the present
			if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
				return nil, registry.Result{}, err
			}
			continue
		}
		c := j.Command(s.Limits.MaxPingTTL)
		if err != nil || c == nil {
			return j, registry.Result{}, err
		}
		result, err := s.Commit(ctx, c)
		if c.Pings && !c.Leaves {
			s.Access.AuditPing(who, &c.Ping, &result, err)
		}
		if err != nil {
			return nil, result, err
		}
		if result.Code != core.Superseded {
			return j, result, s.refusedPing(&c.Ping, &result)
		}
	}
	return nil, registry.Result{}, ctx.Err()
}

// refusedPing returns the problem for a Ping that was applied, or nil.
func (s *Service) refusedPing(c *registry.Ping, result *registry.Result) error {
	switch result.Code {
	case core.TooMuchMeta:
		return problem.Invalid(params.Meta, "the lease would have more than %d pairs of meta: remove some with meta.KEY=", lease.MaxMetaPairs)
	case core.TooManyJobs:
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf(
			"a namespace keeps the schedules and runs of at most %d jobs, and a cluster of %d: use rollcall jobs retire for those that are gone", job.MaxJobsPerNS, job.MaxJobs))
	case core.Taken:
		p := wire.NewProblem(wire.CodeSuperseded, fmt.Sprintf(
			"%q was registered with epoch %d and is renewed by heartbeats, so a ping cannot change it: ping another id, or end that lease first",
			c.ID, result.Lease.Epoch))
		p.CurrentEpoch = result.Lease.Epoch
		return p
	}
	return s.refusal(result, c.NS, c.ID, 0)
}
