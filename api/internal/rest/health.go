package rest

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/instances"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
)

const (
	describedServices = 10  // so many services of a page have ServiceHealth.Instances
	rowsPerView       = 100 // end records that are looked up under one lock
)

// Health serves the summaries of things, services and namespaces.
type Health struct {
	*ops.Service
	Peers Peers // may be nil

	voters func() wire.Voters
	things sharedScan[*status.Snapshot]
}

// NewHealth returns the handlers. voters may be nil.
func NewHealth(s *ops.Service, follower *status.Follower, voters func() wire.Voters) *Health {
	h := &Health{Service: s, voters: voters}

	var last *status.Snapshot
	h.things.scan = func(backend.Node) (*status.Snapshot, time.Duration) {
		var pause time.Duration
		if last != nil { // it includes what the requests have computed
			pause = last.Pause()
		}

		last = follower.Snapshot()
		return last, max(pause, last.Pause())
	}
	return h
}

// summary is what a request about services reads.
type summary struct {
	*status.Snapshot
	window     wire.Window
	withThings bool // the request asks for things, kinds and the verdict
}

// summarize checks the query, and returns the summary with the window of the request.
func (h *Health) summarize(ctx context.Context, r *exchange.Request) (summary, error) {
	since, withThings := r.Query.Time(params.Since, time.Now().Add(-time.Hour).UnixMilli()), r.Query.Yes(params.Things)
	if err := r.Query.Err(); err != nil {
		return summary{}, err
	}

	res, err := h.things.resultFor(ctx, h.Service, r, 0)
	if err != nil {
		return summary{}, err
	}
	return summary{Snapshot: res.value, window: res.value.Window(since, res.began.UnixMilli()), withThings: withThings}, nil
}

// GetOverview lists the services of a namespace, the worst first.
func (h *Health) GetOverview(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	page, statuses := status.Page{Offset: r.Query.Offset(), Limit: r.Query.Limit()}, wordsAmong(&r.Query, params.Status, status.Statuses)
	s, err := h.summarize(ctx, r)
	if err != nil {
		return exchange.Response{}, err
	}
	body, rows := s.Overview(r.NS, s.window, statuses, page)
	body.Services = s.completeRows(r, rows)
	if h.voters != nil {
		body.Voters = h.voters()
	}
	if s.withThings {
		body.Verdict = h.verdict(r, s.Snapshot, []string{r.NS}, body.Voters)
	}
	return exchange.OK(body), nil
}

func (h *Health) verdict(r *exchange.Request, things *status.Snapshot, namespaces []string, voters wire.Voters) *wire.Verdict {
	if h.Peers != nil && h.Peers.WaitsForDisk() { // no incident can be written, and every state may be outdated
		return &wire.Verdict{Level: wire.SeverityCritical, Headline: "The disk of the only voter does not respond", Details: "writes are refused, and no lease expires"}
	}

	cluster := status.Cluster{Voters: voters}
	if h.Peers != nil {
		shortages := h.Peers.Shortages()
		if len(shortages) > 0 && shortages[0].Refuses != "" { // every caller would get it as a refusal
			cluster.Refusal = &shortages[0]
		}
		cluster.LowOnSpace = r.Caller.ReadsCluster() && (len(shortages) > 0 || h.Peers.AnyDiskFull())
	}
	return things.Verdict(namespaces, cluster, r.Caller)
}

// GetAvailability lists the outages of a service.
func (h *Health) GetAvailability(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	service := r.Query.OneService()
	if service == nil || *service == "" {
		r.Query.Fail(params.Service, "service is missing: %s lists the services", wire.PathOverview)
		return exchange.Response{}, r.Query.Err()
	}
	s, err := h.summarize(ctx, r)
	if err != nil {
		return exchange.Response{}, err
	}
	body, row, known := s.Availability(r.NS, *service, s.window)
	if !known {
		return exchange.Response{}, wire.NewProblem(wire.CodeNotFound,
			fmt.Sprintf("the namespace %s has no instance, end record or event of the service %q: %s lists its services", r.NS, *service, wire.PathOverview))
	}
	body.Health = s.completeRows(r, []status.Row{row})[0]
	return exchange.OK(body), nil
}

// GetNamespaces lists the namespaces that the caller's token covers.
func (h *Health) GetNamespaces(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	page := status.Page{Offset: r.Query.Offset(), Limit: r.Query.Limit()}
	s, err := h.summarize(ctx, r)
	if err != nil {
		return exchange.Response{}, err
	}
	var covered []string
	if token := r.Caller.Token; token != nil {
		covered = token.Namespaces
	}

	body := s.Namespaces(s.window, covered, page)
	if s.withThings {
		for i := range body.Namespaces {
			body.Namespaces[i].Kinds = new(s.Kinds(body.Namespaces[i].NS))
		}
	}
	return exchange.OK(body), nil
}

// completeRows adds the end records, instances and things to which the rows refer.
func (s summary) completeRows(r *exchange.Request, rows []status.Row) []wire.ServiceHealth {
	list := make([]wire.ServiceHealth, len(rows))
	for from := 0; from < len(rows); from += rowsPerView {
		r.View(func(replica *registry.Replica, _ time.Duration) {
			for i := from; i < min(from+rowsPerView, len(rows)); i++ {
				list[i] = rows[i].ServiceHealth
				if c, kept := replica.History().EndRecordOf(rows[i].LastDeathEpoch); kept && c.NS == r.NS {
					list[i].LastDeath = withoutDetails(render.Certificate(&c))
				}
			}
		})
	}
	for i, row := range rows[:min(len(rows), describedServices)] {
		for _, id := range row.Examples {
			r.View(func(replica *registry.Replica, mono time.Duration) {
				if in, known := instances.Describe(replica, mono, r.NS, id, int64(s.window.Since)); known && in.Service == row.LeaseService {
					in.Certificate = withoutDetails(in.Certificate)
					list[i].Instances = append(list[i].Instances, in)
				}
			})
		}
	}

	if s.withThings {
		for i := range list {
			list[i].Thing = s.Service(r.NS, list[i].Service)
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
