package rest

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/exchange"
)

// PostPing registers or renews a lease without an epoch, or reports that its job has failed.
func (s *Leases) PostPing(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	ping := r.Query.Report(r.NS, r.ID, s.Limits)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	lease, created, err := s.PingLease(ctx, r.AuditedCaller(), r.Source(), ping)
	return exchange.Response{Status: exchange.GrantStatus(created), Body: lease}, err
}
