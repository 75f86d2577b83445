package rest

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

// alivePast lists the leases that were alive at a moment. All pages are as of the revision
// of the first one.
func (s *Lists) alivePast(r *exchange.Request, q *aliveQuery) (exchange.Response, error) {
	revision := q.cursor.Revision
	if q.cursor.After == "" {
		var err error
		if revision, err = s.revisionOf(r, q.past); err != nil {
			return exchange.Response{}, err
		}
	}
	leases, next, err := s.listPast(r, q.Query, revision)
	if err != nil {
		return exchange.Response{}, err
	}
	tag := aliveTag(q, leases, next)
	if r.IsUnchanged(tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	page := wire.AlivePage{Revision: revision, Count: len(leases), Alive: leases}
	if next != "" {
		page.NextCursor = params.PageCursor{After: next, Revision: revision}.Encode(q.question)
	}
	return exchange.OK(render.ProjectPast(page, q.fields)), nil
}

// revisionOf returns the revision of a moment. It waits for a revision that this replica
// has not reached. A time in the future means now, because clocks differ.
func (s *Lists) revisionOf(r *exchange.Request, p *params.Past) (revision uint64, err error) {
	if !p.ByTime {
		return p.Revision, s.AwaitPosition(r.HTTP.Context(), p.Revision)
	}
	r.View(func(replica *registry.Replica, _ time.Duration) {
		var kept bool
		if revision, kept = replica.History().RevisionAt(int64(p.At)); !kept {
			err = &watch.CompactedError{After: revision, Oldest: replica.History().OldestEvent()}
		}
	})
	return revision, err
}

// listPast reads a page of leases as of a revision.
func (s *Lists) listPast(r *exchange.Request, q query.Query, revision uint64) (leases []wire.Lease, next string, err error) {
	leases = []wire.Lease{}
	for range aliveRounds {
		var page query.Page
		err := s.ViewPage(q, revision, func(p *query.Page, _ *registry.Replica, _ time.Duration) { page = *p })
		if err != nil {
			return nil, "", err
		}
		for i := range page.Leases {
			leases = append(leases, render.Lease(&page.Leases[i], 0, nil))
		}
		if !page.More {
			return leases, "", nil
		}
		next, q.After = page.Next, page.Next
		if q.Limit -= len(page.Leases); q.Limit <= 0 {
			break
		}
	}
	return leases, next, nil
}

// GetHistory lists the events of an id, newest first. An unknown id is a lease_not_found.
func (s *Lists) GetHistory(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	p, before, err := beginNumberedPage(s.Service, r, params.ListKey("history").With(r.NS, r.ID))
	if err != nil {
		return exchange.Response{}, err
	}
	events, ends, more, known := s.viewHistory(r, before, p.limit)
	if !known && before == 0 {
		return exchange.Response{}, problem.NoLease(r.NS, r.ID)
	}
	tag := pageTag(p, slices.Concat(events, ends), more, func(tag *params.ETag, e *history.Event) { tag.Number(e.Revision) }) // events never change
	if r.IsUnchanged(tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	page := wire.HistoryPage{Events: make([]wire.Event, len(events))}
	for i := range events {
		page.Events[i] = render.Event(&events[i])
	}
	for i := range ends {
		page.EarlierEnds = append(page.EarlierEnds, render.Event(&ends[i]))
	}
	if more {
		last := strconv.FormatUint(events[len(events)-1].Revision, 10)
		page.NextCursor = p.nextCursor(r, last)
	}
	return exchange.OK(page), nil
}

// viewHistory returns the events of an id before a revision, the ends that follow the last page, whether
// there are older events, and whether anything is known of the id.
func (s *Lists) viewHistory(r *exchange.Request, before uint64, limit int) (events, ends []history.Event, more, known bool) {
	r.View(func(replica *registry.Replica, _ time.Duration) {
		if events = replica.History().EventsOf(r.NS, r.ID, before, limit+1); len(events) <= limit {
			ends = replica.History().EarlierEnds(r.NS, r.ID, before, min(limit, wire.DefaultLimit))
		}
		_, lives := replica.Leases().Get(r.NS, r.ID)
		_, ended := replica.History().EndRecord(r.NS, r.ID)
		known = lives || ended || len(events) > 0
	})
	return events[:min(limit, len(events))], ends, len(events) > limit, known
}
