package rest

import (
	"context"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

// GetServices counts the leases of each service.
func (s *Lists) GetServices(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	p, err := beginPage(s.Service, r, params.ListKey("services").With(r.NS))
	if err != nil {
		return exchange.Response{}, err
	}
	counts, more := s.countServices(r, p.from.After, p.limit)
	tag := pageTag(p, counts, more, func(tag *params.ETag, c *query.ServiceCount) {
		tag.Text(c.Service)
		tag.Number(c.Revision)
	})
	if r.IsUnchanged(tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	body := wire.ServicesPage{Services: render.Services(counts)}
	if more {
		body.NextCursor = p.nextCursor(r, counts[len(counts)-1].Service)
	}
	return exchange.OK(body), nil
}

// countServices returns the services after a name, and whether there are more.
func (s *Lists) countServices(r *exchange.Request, after string, limit int) (counts []query.ServiceCount, more bool) {
	r.View(func(replica *registry.Replica, _ time.Duration) {
		counts = replica.Query().Services(r.NS, after, limit+1)
	})
	return counts[:min(limit, len(counts))], len(counts) > limit
}
