package rest

import (
	"cmp"
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

// PostStartup opens, extends or ends the warning about a program that has never passed its check. It does not
// touch the lease of the id, which an older release may hold.
func (s *Incidents) PostStartup(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	report := f.Startup()
	if err := cmp.Or(f.Done(), s.Access.AuthorizeService(r.Caller, access.PermissionRegister, r.NS, r.ID, report.Service)); err != nil {
		return exchange.Response{}, err
	}
	if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
		return exchange.Response{}, err
	}

	var (
		stored ledger.Startup
		write  *registry.WriteIncidents
	)
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		stored = ledger.StartupOf(replica, r.NS, r.ID)
		write, report.Stuck = ledger.ReportStartup(replica, r.NS, r.ID, report, int64(replica.ClusterNow(mono)))
	})
	if err := s.Access.AuthorizeService(r.Caller, access.PermissionRegister, r.NS, r.ID, stored.Service); err != nil {
		return exchange.Response{}, err
	}
	return exchange.OK(report), s.commit(ctx, write, "warnings about releases")
}
