package rest

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/exchange"
)

// GetReceivers says who gets the alerts of a namespace.
func (s *Incidents) GetReceivers(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	return exchange.OK(s.snapshotFor(r).ReceiversOf(r.NS)), nil
}
