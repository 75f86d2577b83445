// Package ops has the operations that all transports share. Each decodes the members of
// a request, commits a command or reads the replica, and returns a type of package wire.
package ops

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/admission"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/longlived"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/internal/rtt"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// Service performs the operations of one node. The transports embed it.
type Service struct {
	Node      backend.Node
	Access    *access.Guard
	Limits    backend.Limits
	Log       *slog.Logger
	Failing   *failing.Tasks // may be nil
	Incidents *evaluator.Source
	JobLister job.Lister
	Metrics   *metrics.Metrics
	Gates     *admission.Gates
	RTTs      *rtt.Hints
	Shares    *tenancy.Ledger
	Budgets   budget.Set
	shedder   *conns.Shedder
	host      string // see Config.Host

	Watches    *longlived.Pool // holds streams and long polls
	WatchQuota longlived.WatchQuota
}

// Config has the fields of api.Config that a Service needs. Only Node is required.
type Config struct {
	Node     backend.Node
	Addr     string // advertised
	Host     string // of the leases on this machine; default 127.0.0.1
	Limits   backend.Limits
	Access   access.Config
	Rates    ratelimit.Rates
	Registry *prometheus.Registry
	Logger   *slog.Logger
}

// New returns the service of a node. It fails if the limits contradict each other, or if the
// registry has metrics of the API already.
func New(c Config) (*Service, error) {
	limits, err := backend.CompleteLimits(c.Limits)
	if err != nil {
		return nil, err
	}
	reg := cmp.Or(c.Registry, prometheus.NewRegistry())
	m, err := metrics.New(reg)
	if err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	gates, err := admission.New(reg, func(ctx context.Context) error { return c.Node.Await(ctx, backend.Linearizable) })
	if err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	log := cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	s := &Service{
		Node: c.Node, Access: access.NewGuard(c.Access, c.Rates, c.Node, m, log), Limits: limits, Log: log, Metrics: m, RTTs: rtt.New(rtt.MaxHints),
		Gates: gates, Budgets: budget.NewSet(limits.Memory), Watches: longlived.NewPool("watches", limits.Watches), WatchQuota: longlived.WatchQuota{Limit: limits.NamespaceWatches},
		shedder: conns.NewShedder(c.Addr, c.Node.Status),
		host:    cmp.Or(c.Host, "127.0.0.1"),
	}
	s.Shares, s.Watches.LastWriteTimeout = s.newShares(), conns.ClosingWriteTimeout
	s.Shares.OwnerLimits = map[tenancy.OwnerLimit]int{tenancy.OwnerSessions: limits.OwnerSessions, tenancy.OwnerWatches: limits.OwnerWatches}
	s.Watches.PerOwner = tenancy.OwnerWatches
	return s, nil
}

// Commit commits a command. Where the context has a turn, it waits for it.
func (s *Service) Commit(ctx context.Context, cmd registry.Command) (registry.Result, error) {
	return s.commitWith(ctx, cmd, backend.CommitOptions{})
}

// commitWith is Commit with options. A turn replaces opts.OnQueued.
func (s *Service) commitWith(ctx context.Context, cmd registry.Command, opts backend.CommitOptions) (registry.Result, error) {
	if t, ok := ctx.Value(turnKey{}).(*Turn); ok {
		t.await()
		opts.OnQueued = t.pass
	}
	return s.Node.Do(ctx, cmd, opts)
}

// CommitFor commits a command about a lease or mailbox, and returns its refusal as an error.
// epoch is the one that the request named, or 0.
func (s *Service) CommitFor(ctx context.Context, c registry.Command, ns, id string, epoch uint64) (registry.Result, error) {
	result, err := s.Commit(ctx, c)
	if err != nil {
		return result, err
	}
	return result, s.refusal(&result, ns, id, epoch)
}

// refusal returns the problem for the result of a command about a lease, or nil.
func (s *Service) refusal(result *registry.Result, ns, id string, epoch uint64) error {
	return cmp.Or(s.overNamespaceLimit(ns, result), problem.OfResult(result, ns, id, epoch))
}

// overNamespaceLimit returns a problem if the limit on namespaces has refused a command. That limit
// shares its code with the quotas.
func (s *Service) overNamespaceLimit(ns string, result *registry.Result) (err error) {
	if result.Code == core.OverQuota {
		s.Node.View(func(r *registry.Replica, _ time.Duration) {
			if !r.AdmitsNamespace(ns) {
				err = problem.TooManyNamespaces(ns, r.Policy().MaxNamespaces())
			}
		})
	}
	return err
}

// Turn keeps the commands of a session in the order of their frames, though
// each request has a goroutine: a client that sends two messages without
// waiting wants them in the mailbox as it sent them.
type Turn struct {
	before <-chan struct{} // closed when it is this one's turn; nil for the first
	passed chan struct{}   // closed by pass
	once   sync.Once
}

// NextTurn returns the turn after a turn's, which is nil before the first.
func NextTurn(last *Turn) *Turn {
	t := &Turn{passed: make(chan struct{})}
	if last != nil {
		t.before = last.passed
	}
	return t
}

func (t *Turn) await() {
	if t.before != nil {
		<-t.before
	}
}

// pass lets the next one begin; it may be called again.
func (t *Turn) pass() { t.once.Do(func() { close(t.passed) }) }

// End passes for a request that is over, perhaps before its turn came.
func (t *Turn) End() {
	t.await()
	t.pass()
}

// turnKey is the context key for the turn of a request.
type turnKey struct{}

// WithTurn returns a context in which Commit waits for a turn.
func WithTurn(ctx context.Context, t *Turn) context.Context {
	return context.WithValue(ctx, turnKey{}, t)
}
