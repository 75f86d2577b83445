package rest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
)

// Jobs serves the routes of jobs and their runs.
type Jobs struct{ *ops.Service }

// GetJobs lists the jobs of a namespace, those in trouble first.
func (s *Jobs) GetJobs(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	service, prefix := r.Query.Text(params.Service, params.IsService), r.Query.Text(params.Prefix, params.IsPrefix)
	ids, offset, limit := r.Query.Words(params.ID), r.Query.Offset(), r.Query.Limit()
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	r.View(func(*registry.Replica, time.Duration) {}) // the list is at least as new as its headers say
	all := s.JobLister.List(s.Node.View, r.NS, service, prefix)
	if len(ids) > 0 {
		slices.Sort(ids)
		all = slices.DeleteFunc(all, func(j wire.Job) bool {
			_, wanted := slices.BinarySearch(ids, j.ID)
			return !wanted
		})
	}

	body := wire.Jobs{Jobs: []wire.Job{}, Total: len(all), Counts: map[string]int{}}
	for i := range all {
		if body.Counts[all[i].State]++; i >= offset && len(body.Jobs) < limit {
			body.Jobs = append(body.Jobs, all[i])
		}
	}
	return exchange.OK(body), nil
}

// GetJob returns a job with its runs.
func (s *Jobs) GetJob(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	j := job.Load(r.View, r.NS, r.ID)
	if !j.Exists() {
		return exchange.Response{}, noJob(r, "rollcall jobs lists them")
	}
	return exchange.OK(j.Wire(true)), nil
}

func noJob(r *exchange.Request, advice string) error {
	return wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("namespace %s has no job %s: %s", r.NS, r.ID, advice))
}

// PostRun records the start or the end of a run.
func (s *Jobs) PostRun(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	report, f := r.Query.Report(r.NS, r.ID, s.Limits), r.Members()
	report.RunReport = f.RunReport(report.Ping.Failed)
	if err := cmp.Or(r.Query.Err(), f.Done()); err != nil {
		return exchange.Response{}, err
	}
	j, _, err := s.ReportRun(ctx, r.AuditedCaller(), r.Source(), report)
	if err != nil {
		return exchange.Response{}, err
	}
	return exchange.OK(j.Wire(false)), nil
}

// PostPause stops watching a job.
func (s *Jobs) PostPause(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.manage(ctx, r, "pause", (*job.Job).Pause)
}

// PostResume watches a paused job again.
func (s *Jobs) PostResume(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.manage(ctx, r, "resume", (*job.Job).Resume)
}

// DeleteJob retires a job, and returns it as it was.
func (s *Jobs) DeleteJob(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.manage(ctx, r, "retire", (*job.Job).Retire)
}

func (s *Jobs) manage(ctx context.Context, r *exchange.Request, action string, change func(*job.Job)) (exchange.Response, error) {
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageIncidents, nil); err != nil {
		return exchange.Response{}, err
	}
	var shown wire.Job
	_, _, err := s.ChangeJob(ctx, r.AuditedCaller(), r.NS, r.ID, func(j *job.Job) error {
		if !j.Exists() {
			return noJob(r, "rollcall jobs lists them")
		}
		shown = j.Wire(false)
		if change(j); j.Exists() {
			shown = j.Wire(false)
		}
		return nil
	})
	r.Audit("job_"+action, err, "ns", r.NS, "id", r.ID)
	return exchange.OK(shown), err
}
