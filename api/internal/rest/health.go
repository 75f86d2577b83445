package rest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/health"
	"github.com/rollcall/rollcall/api/internal/instances"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const (
	describedServices = 10  // so many services of a page have ServiceHealth.Instances
	rowsPerView       = 100 // end records that are looked up under one lock
)

// Health serves the summaries of services and namespaces.
type Health struct {
	*ops.Service
	voters  func() wire.Voters
	summary sharedScan[*health.Summary]
}

// NewHealth returns the handlers. voters may be nil.
func NewHealth(s *ops.Service, voters func() wire.Voters) *Health {
	h := &Health{Service: s, voters: voters}
	var last *health.Summary
	h.summary.scan = func(node backend.Node) (*health.Summary, time.Duration) {
		before := last
		if last = health.Summarize(node.View, s.Incidents.Snapshot, before); last == before {
			return last, 0
		}
		return last, last.Pause()
	}
	return h
}

// summarize checks the query, and returns the summary with the window of the request.
func (h *Health) summarize(ctx context.Context, r *exchange.Request) (*health.Summary, wire.Window, error) {
	since := r.Query.Time(params.Since, time.Now().Add(-time.Hour).UnixMilli())
	if err := r.Query.Err(); err != nil {
		return nil, wire.Window{}, err
	}
	res, err := h.summary.resultFor(ctx, h.Service, r, 0)
	if err != nil {
		return nil, wire.Window{}, err
	}
	return res.value, res.value.Window(since, res.began.UnixMilli()), nil
}

// GetOverview lists the services of a namespace, the worst first.
func (h *Health) GetOverview(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	page, statuses := health.Page{Offset: r.Query.Offset(), Limit: r.Query.Limit()}, r.Query.Words(params.Status)
	for _, status := range statuses {
		if !slices.Contains(health.Statuses, status) {
			r.Query.Fail(params.Status, "status %s: want some of %s", problem.Quote(status), strings.Join(health.Statuses, ", "))
		}
	}
	summary, window, err := h.summarize(ctx, r)
	if err != nil {
		return exchange.Response{}, err
	}
	body, rows := summary.Overview(r.NS, window, statuses, page)
	body.Services = completeRows(r, rows, window)
	if h.voters != nil {
		body.Voters = h.voters()
	}
	return exchange.OK(body), nil
}

// GetAvailability lists the outages of a service.
func (h *Health) GetAvailability(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	service := r.Query.OneService()
	if service == nil {
		r.Query.Fail(params.Service, "service is missing: name one, or give service= for the leases without a service")
		return exchange.Response{}, r.Query.Err()
	}
	summary, window, err := h.summarize(ctx, r)
	if err != nil {
		return exchange.Response{}, err
	}
	body, row, known := summary.Availability(r.NS, *service, window)
	if !known {
		return exchange.Response{}, wire.NewProblem(wire.CodeNotFound,
			fmt.Sprintf("the namespace %s has no lease, end record or event of the service %q: %s lists its services", r.NS, *service, wire.PathOverview))
	}
	body.Health = completeRows(r, []health.Row{row}, window)[0]
	return exchange.OK(body), nil
}

// GetNamespaces lists the namespaces that the caller's token covers.
func (h *Health) GetNamespaces(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	page := health.Page{Offset: r.Query.Offset(), Limit: r.Query.Limit()}
	summary, window, err := h.summarize(ctx, r)
	if err != nil {
		return exchange.Response{}, err
	}
	var covered []string
	if token := r.Caller.Token; token != nil {
		covered = token.Namespaces
	}
	return exchange.OK(summary.Namespaces(window, covered, page)), nil
}

// completeRows adds the end records and instances to which the rows refer.
func completeRows(r *exchange.Request, rows []health.Row, w wire.Window) []wire.ServiceHealth {
	list := make([]wire.ServiceHealth, len(rows))
	for from := 0; from < len(rows); from += rowsPerView {
		r.View(func(replica *registry.Replica, _ time.Duration) {
			for i := from; i < min(from+rowsPerView, len(rows)); i++ {
				list[i] = rows[i].ServiceHealth
				if c, kept := replica.CertificateOf(rows[i].LastDeathEpoch); kept && c.NS == r.NS {
					list[i].LastDeath = withoutDetails(render.Certificate(&c))
				}
			}
		})
	}
	for i, row := range rows[:min(len(rows), describedServices)] {
		for _, id := range row.Examples {
			r.View(func(replica *registry.Replica, mono time.Duration) {
				if in, known := instances.Describe(replica, mono, r.NS, id, int64(w.Since)); known && in.Service == row.Service {
					in.Certificate = withoutDetails(in.Certificate)
					list[i].Instances = append(list[i].Instances, in)
				}
			})
		}
	}
	return list
}

// withoutDetails removes the tags and the meta of an end record, which may be large. c may be nil.
func withoutDetails(c *wire.Certificate) *wire.Certificate {
	if c != nil {
		c.Tags, c.Meta = nil, nil
	}
	return c
}
