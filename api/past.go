package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// past is a moment of the past that a query is about: a wall-clock time or a revision.
type past struct {
	byTime   bool
	at       wire.Time
	revision uint64
}

// past returns the moment that the query is about, nil for now.
func (q query) past() (*past, error) {
	text, byTime := q.get(paramAt)
	_, byRevision := q.get(paramAtRevision)
	switch {
	case byTime && byRevision:
		return nil, invalid(paramAt, "at and at_revision are both given: want one of them")
	case byTime:
		p := &past{byTime: true}
		if err := p.at.UnmarshalText([]byte(text)); err != nil {
			return nil, invalid(paramAt, "at %s: want an RFC 3339 time", quote(text))
		}
		return p, nil
	case byRevision:
		revision, err := q.integer(paramAtRevision, 0, wire.Unknown, 0)
		return &past{revision: revision}, err
	}
	return nil, nil
}

// addTo adds the moment to a question.
func (p *past) addTo(asked question) question {
	if p.byTime {
		return asked.with("at", fmt.Sprint(int64(p.at)))
	}
	return asked.with("revision", fmt.Sprint(p.revision))
}

// alivePast lists the leases that were alive at a moment. All pages are as of the revision
// of the first one.
func (s *Server) alivePast(r *request, q *aliveQuery) (answer, error) {
	revision := q.cursor.revision
	if q.cursor.after == "" {
		var err error
		if revision, err = s.revisionOf(r, q.past); err != nil {
			return answer{}, err
		}
	}
	leases, next, err := s.listPast(r, q.Query, revision)
	if err != nil {
		return answer{}, err
	}
	tag := aliveTag(q, leases, next)
	r.header.Set("Etag", tag)
	if matches(r.http.Header["If-None-Match"], tag) {
		return answer{status: http.StatusNotModified}, nil
	}
	page := wire.AlivePage{Revision: revision, Count: len(leases), Alive: leases}
	if next != "" {
		page.NextCursor = cursor{after: next, revision: revision}.encode(q.question)
	}
	return answer{status: http.StatusOK, body: projectPast(page, q.fields)}, nil
}

// revisionOf returns the revision of a moment. It waits for a revision that this replica
// has not reached. A time in the future means now, because clocks differ.
func (s *Server) revisionOf(r *request, p *past) (revision uint64, err error) {
	if !p.byTime {
		return p.revision, s.awaitPosition(r.http.Context(), p.revision)
	}
	s.view(r, func(replica *registry.Replica, _ time.Duration) {
		var kept bool
		if revision, kept = replica.RevisionAt(int64(p.at)); !kept {
			err = &watch.CompactedError{After: revision, Oldest: replica.OldestEvent()}
		}
	})
	return revision, err
}

// listPast reads a page of leases as of a revision.
func (s *Server) listPast(r *request, q registry.Query, revision uint64) (leases []wire.Lease, next string, err error) {
	leases = []wire.Lease{}
	for range aliveRounds {
		var page registry.Page
		err := s.viewPage(q, revision, func(p *registry.Page, _ *registry.Replica, _ time.Duration) { page = *p })
		if err != nil {
			return nil, "", err
		}
		for i := range page.Leases {
			leases = append(leases, showLease(&page.Leases[i], 0, nil))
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

// viewPage calls f with a page as of a revision. When much has happened since, it takes
// several short views of the replica, so that writes do not wait for long. The error is
// a [watch.CompactedError].
func (s *Server) viewPage(q registry.Query, revision uint64, f func(page *registry.Page, replica *registry.Replica, mono time.Duration)) (err error) {
	at := registry.NewPageAt(q, revision)
	for done := false; !done && err == nil; {
		s.node.View(func(replica *registry.Replica, mono time.Duration) {
			var page registry.Page
			var kept bool
			if page, done, kept = replica.StepAt(at); !kept {
				err = &watch.CompactedError{After: revision, Oldest: replica.OldestEvent()}
			} else if done {
				f(&page, replica, mono)
			}
		})
	}
	return err
}

// presentFields are the fields of a lease that have no value for a moment of the past:
// those that renewals change, and hints of the answering node.
var presentFields = []string{"seq", "expires_in_ms", "renewed_at", "renewals", "missed", "late", "flapping", "rtt_ms"}

// pastFields are all other fields that every lease has.
var pastFields = func() (names []string) {
	for name := range leaseFields {
		if !slices.Contains(presentFields, name) && name != heldReason && name != wasDraining {
			names = append(names, name)
		}
	}
	return names
}()

// projectWhole returns a page with all fields that a lease of the past has.
func projectWhole(page wire.AlivePage) projected {
	p := project(page, pastFields)
	for i := range page.Alive {
		if reason := page.Alive[i].HeldReason; reason != "" {
			p.Alive[i][heldReason] = reason
		}
		if page.Alive[i].WasDraining {
			p.Alive[i][wasDraining] = true
		}
	}
	return p
}

// projectPast returns a page with the named fields, without those that the past lacks.
func projectPast(page wire.AlivePage, names []string) any {
	if names == nil {
		return projectWhole(page)
	}
	shown := []string{}
	for _, name := range names {
		if !slices.Contains(presentFields, name) {
			shown = append(shown, name)
		}
	}
	return project(page, shown)
}

// getHistory lists the events of an id, newest first. An unknown id is a lease_not_found.
func (s *Server) getHistory(_ context.Context, r *request) (answer, error) {
	limit, err := r.query.limit()
	if err != nil {
		return answer{}, err
	}
	asked := question("history").with(r.ns, r.param)
	from, before, err := r.numberCursor(asked)
	if err != nil {
		return answer{}, err
	}
	if err := s.awaitPosition(r.http.Context(), from.revision); err != nil {
		return answer{}, err
	}
	events, more, known := s.viewHistory(r, before, limit)
	if !known && before == 0 {
		return answer{}, (&refusal{code: registry.NotFound, ns: r.ns, id: r.param}).problem()
	}
	tag := historyTag(pageOf(asked, from, limit), events, more)
	r.header.Set("Etag", tag)
	if matches(r.http.Header["If-None-Match"], tag) {
		return answer{status: http.StatusNotModified}, nil
	}
	page := wire.HistoryPage{Events: make([]wire.Event, len(events))}
	for i := range events {
		page.Events[i] = showEvent(&events[i])
	}
	if more {
		last := strconv.FormatUint(events[len(events)-1].Revision, 10)
		page.NextCursor = cursor{after: last, revision: r.firstRevision(from)}.encode(asked)
	}
	return answer{status: http.StatusOK, body: page}, nil
}

// viewHistory returns the events of an id before a revision, whether there are
// older ones, and whether anything is known of the id.
func (s *Server) viewHistory(r *request, before uint64, limit int) (events []registry.Event, more, known bool) {
	s.view(r, func(replica *registry.Replica, _ time.Duration) {
		events = replica.History(r.ns, r.param, before, limit+1)
		_, lives := replica.Lease(r.ns, r.param)
		_, ended := replica.Certificate(r.ns, r.param)
		known = lives || ended || len(events) > 0
	})
	return events[:min(limit, len(events))], len(events) > limit, known
}

// historyTag returns the ETag of a page of events. Events never change, so their revisions
// are enough.
func historyTag(asked question, events []registry.Event, more bool) string {
	tag := newEtag(asked)
	for i := range events {
		tag.number(events[i].Revision)
	}
	if more {
		tag.number(1)
	}
	return tag.String()
}
