package rest

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/instances"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/internal/scan"
	"github.com/rollcall/rollcall/api/internal/search"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/query"
)

// Browser serves the lists that include what has ended: instances, events and search results.
type Browser struct {
	service *ops.Service
	gate    *scan.Gate
}

// NewBrowser returns handlers without running scans.
func NewBrowser(service *ops.Service) *Browser { return &Browser{service, scan.NewGate()} }

var scanPool = tenancy.Pool{Name: "searches and lists of instances or events", Size: scan.MaxScans}

// runScan runs a scan within the share of the caller's tenant.
func (b *Browser) runScan(ctx context.Context, r *exchange.Request, f func(*scan.Scan)) error {
	// A usual page reserves little, so that the gate limits the scans. A long one reserves more, because
	// scans take turns, and so all admitted ones finish before the first response is counted.
	if err := r.ListHold().Reserve(ctx, budget.Page/2*max(1, r.Query.Limit()/wire.DefaultLimit)); err != nil {
		return err
	}
	tenant := r.Caller.Tenant()
	if err := b.service.Shares.Acquire(tenant, scanPool, 1); err != nil {
		return err
	}
	defer b.service.Shares.Release(tenant, scanPool, 1)
	return b.gate.Run(ctx, scan.Client{Token: r.Caller.TokenID(), Address: r.Caller.Address}, r.View, f)
}

// GetInstances lists live and ended ids, those that need attention first.
func (b *Browser) GetInstances(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	in, now := &r.Query, time.Now()
	q := instances.Query{
		Selection: query.Selection{
			NS: r.NS, Service: in.OneService(), Owner: in.Text(params.Owner, params.IsOwner), Parent: in.Text(params.Parent, params.IsID), Tags: in.Tags(),
		},
		SinceMS: in.Time(params.Since, now.Add(-time.Hour).UnixMilli()), Offset: in.Offset(), Limit: in.Limit(),
	}
	if in.Yes(params.Things) {
		q.Keep = status.Serves
	}
	for _, name := range in.Words(params.State) {
		states := status.ParseInstanceStates(name)
		if states == nil {
			in.Fail(params.State, "state %s: want alive, draining, critical, held, left, failed, expired, evicted or dead", problem.Quote(name))
		}
		q.States = append(q.States, states...)
	}
	if err := in.Err(); err != nil {
		return exchange.Response{}, err
	}
	slices.Sort(q.States)
	q.States = slices.Compact(q.States)
	var list wire.Instances
	if err := b.runScan(ctx, r, func(s *scan.Scan) { list = instances.List(s, &q) }); err != nil {
		return exchange.Response{}, err
	}
	list.Window.Until = wire.Time(time.Now().UnixMilli())
	return exchange.OK(list), nil
}

// GetEvents lists the events of a namespace, the newest first.
func (b *Browser) GetEvents(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	selected, key := parseEventSelection(r)
	p, before, err := beginNumberedPage(b.service, r, key)
	if err != nil {
		return exchange.Response{}, err
	}
	var found *history.EventScan
	var droppedAt int64
	err = b.runScan(ctx, r, func(s *scan.Scan) {
		found = &history.EventScan{EventSelection: selected, Before: before, Limit: p.limit + 1}
		s.Repeat(func(replica *registry.Replica, _ time.Duration) bool {
			droppedAt = replica.History().LastDropped()
			return replica.History().ScanEvents(found)
		})
	})
	if err != nil {
		return exchange.Response{}, err
	}
	events := found.Events()
	page := wire.Events{Events: make([]wire.Event, min(len(events), p.limit))}
	for i := range page.Events {
		e := &page.Events[i]
		if *e = render.Event(&events[i]); e.Lease == nil {
			e.Owner = cmp.Or(e.Owner, e.Certificate.Owner) // for an event that was made from an end record
		}
	}
	if len(events) > p.limit {
		page.NextCursor = p.nextCursor(r, strconv.FormatUint(events[p.limit-1].Revision, 10))
	}
	if droppedAt >= selected.Since {
		page.KeptSince = wire.Time(droppedAt)
	}
	return exchange.OK(page), nil
}

// parseEventSelection reads the filters of GET /v1/events. The key leaves out the times, so that a
// cursor stays valid while a client moves its window.
func parseEventSelection(r *exchange.Request) (history.EventSelection, params.ListKey) {
	in := &r.Query
	q := history.EventSelection{
		NS: r.NS, ID: in.Text(params.ID, params.IsID), Service: in.OneService(),
		Since: in.Time(params.Since, math.MinInt64), Until: in.Time(params.Until, math.MaxInt64),
	}
	if q.Until < q.Since {
		in.Fail(params.Until, "until is before since: swap them")
	}
	names := slices.Compact(slices.Sorted(slices.Values(in.Words(params.Type))))
	for _, name := range names {
		switch t, known := history.ParseEventType(name); {
		case known:
			q.Types = append(q.Types, t)
		case name == "died":
			q.Died = true
		case name == wire.CheckCritical:
			q.Critical = true
		default:
			in.Fail(params.Type, "type %s: want registered, updated, draining, held, released, left, expired, evicted, replaced, died or critical", problem.Quote(name))
		}
	}
	return q, params.ListKey("events").With(q.NS, q.ID).With(in.Values[params.Service]...).With(names...)
}

// GetSearch finds names by a part of them, as far as the caller's token covers them.
func (b *Browser) GetSearch(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	in := &r.Query
	q := search.Query{Text: search.Trim(in.Values.Get(params.Search)), NS: r.NS, Everywhere: in.Yes(params.Everywhere), Caller: r.Caller, Limit: in.Limit()}
	if complaint := params.IsSearch(q.Text); complaint != "" {
		in.Fail(params.Search, "q, the text to find: %s", complaint)
	}
	if err := in.Err(); err != nil {
		return exchange.Response{}, err
	}
	var found wire.Matches
	if err := b.runScan(ctx, r, func(s *scan.Scan) { found = search.Find(s, &q) }); err != nil {
		return exchange.Response{}, err
	}
	return exchange.OK(found), nil
}
