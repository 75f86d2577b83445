package rest

import (
	"cmp"
	"context"
	"encoding/binary"
	"net/http"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/pagecache"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

// Lists serves the lists of leases, services and events.
type Lists struct {
	*ops.Service
	pages  *pagecache.Cache
	silent sharedScan[silentLeases]
}

// NewLists returns handlers with empty caches.
func NewLists(service *ops.Service) *Lists {
	return &Lists{Service: service, pages: pagecache.New(service.Limits.Memory.Buffer(pagecache.MaxBytes)), silent: sharedScan[silentLeases]{scan: scanSilent}}
}

// aliveQuery is a decoded GET /v1/alive.
type aliveQuery struct {
	query.Query
	fields   []string     // of a lease to return; nil for all
	past     *params.Past // a moment of the past; nil for now
	question params.ListKey
	cursor   params.PageCursor // zero on the first page
}

func parseAlive(r *exchange.Request) (q aliveQuery, err error) {
	in := &r.Query
	q.Query = query.Query{
		NS: r.NS, Service: in.Text(params.Service, params.IsService), Prefix: in.Text(params.Prefix, params.IsPrefix),
		Owner: in.Text(params.Owner, params.IsOwner), Parent: in.Text(params.Parent, params.IsID),
		Tags: in.Tags(), Meta: in.Meta(), States: in.States(),
	}
	q.fields, q.Limit, q.past = in.Fields(), in.Limit(), in.Past()
	q.Flapping = in.Flapping(q.past)
	q.question = q.canonicalQuestion()
	q.cursor = in.Cursor(q.question)
	q.After = q.cursor.After
	return q, in.Err()
}

// canonicalQuestion returns the query in its canonical form, without cursor and limit.
func (q *aliveQuery) canonicalQuestion() params.ListKey {
	ask := params.FilterKey(&q.Query).With(q.fields...)
	if q.Flapping != nil {
		ask = ask.With(params.Flapping, strconv.FormatBool(*q.Flapping))
	}
	if q.past != nil {
		ask = q.past.AddTo(ask)
	}
	return ask
}

// aliveRounds is how many views one request may take to fill a page. The work in one view
// is bounded, so a page may come back short.
const aliveRounds = 16

// GetAlive lists the leases that are alive, or were alive at a moment of the past.
func (s *Lists) GetAlive(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	if r.Caller.IsDevice() { // its HEAD checks the node, and must not show the length or the ETag of a list
		return exchange.OK(wire.AlivePage{Alive: []wire.Lease{}}), nil
	}

	q, err := parseAlive(r)
	if err != nil {
		return exchange.Response{}, err
	}
	if err = s.Access.AuthorizeList(r.Caller, &q.Query); err == nil && q.past != nil {
		err = s.Access.RefuseTicket(r.Caller, access.PermissionFind, "lists of the past")
	}
	if err != nil {
		return exchange.Response{}, err
	}
	if err := s.AwaitPosition(r.HTTP.Context(), q.cursor.Revision); err != nil {
		return exchange.Response{}, err
	}
	switch {
	case q.past != nil:
		return s.alivePast(r, &q)
	case r.WantsCBOR():
		return s.aliveAny(r, &q)
	}
	return s.aliveText(r, &q)
}

// aliveAny answers with a page that is encoded for this request alone.
func (s *Lists) aliveAny(r *exchange.Request, q *aliveQuery) (exchange.Response, error) {
	l := s.listRows(r, q.Query)
	defer l.Release()
	tag := rowsTag(q, l)
	if r.IsUnchanged(tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	page := wire.AlivePage{Revision: l.revision, Count: len(l.List), Alive: l.Leases(s.RTTs)}
	if l.next != "" {
		page.NextCursor = q.nextCursor(l)
	}
	if q.fields == nil {
		return exchange.OK(page), nil
	}
	return exchange.OK(render.Project(page, q.fields)), nil
}

// nextCursor returns the cursor for the next page. It has the revision of the first page.
func (q *aliveQuery) nextCursor(l *rowsList) string {
	return params.PageCursor{After: l.next, Revision: cmp.Or(q.cursor.Revision, l.revision)}.Encode(q.question)
}

// aliveText answers in JSON. Requests for the same page at the same time share one text.
func (s *Lists) aliveText(r *exchange.Request, q *aliveQuery) (exchange.Response, error) {
	var now pagecache.ReadPoint
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		now = pagecache.ReadPoint{Version: replica.Version(), Mono: mono}
	})
	given := r.HTTP.Header["If-None-Match"]
	enough := func(p *pagecache.Page) bool { return p.Text != nil || p.TooLarge || params.Matches(given, p.Tag) }
	p, shared := s.pages.Get(q.pageKey(), now, enough, func(p *pagecache.Page) { s.writePage(r, q, p) })
	r.Page = p // until it is sent
	r.SetRevision(p.Revision)
	if r.IsUnchanged(p.Tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	if s.Metrics.CountPage(shared && !p.TooLarge); p.TooLarge {
		return s.aliveAny(r, q)
	}
	return exchange.Response{Status: http.StatusOK, Raw: p.Text.Body, Shared: p}, nil
}

// pageKey returns the key under which a page is shared: everything that its text depends
// on, except the state of the registry.
func (q *aliveQuery) pageKey() []byte {
	key := params.PageKey(q.question, q.cursor, q.Limit).With(strconv.FormatBool(q.Personal))
	return binary.BigEndian.AppendUint64(key, q.cursor.Revision)
}

// writePage reads a page from the registry and encodes it, unless If-None-Match says that
// the client has it, or it is too large to be encoded at once.
func (s *Lists) writePage(r *exchange.Request, q *aliveQuery, p *pagecache.Page) {
	l := s.listRows(r, q.Query)
	defer l.Release()
	p.Tag, p.Revision = rowsTag(q, l), l.revision
	if !params.Matches(r.HTTP.Header["If-None-Match"], p.Tag) {
		size := l.Size(q.fields)
		if p.TooLarge = size > budget.Page; !p.TooLarge {
			p.Text = pagecache.NewText(size)
			p.Text.Body = s.appendPage(p.Text.Body, q, l)
		}
	}
	p.ReadAt = l.seen
}

// appendPage appends a page as JSON, byte for byte as encoding/json writes a
// wire.AlivePage or a projected one.
func (s *Lists) appendPage(dst []byte, q *aliveQuery, l *rowsList) []byte {
	dst = strconv.AppendUint(append(dst, `{"revision":`...), l.revision, 10)
	dst = strconv.AppendInt(append(dst, `,"count":`...), int64(len(l.List)), 10)
	dst = l.AppendJSON(append(dst, `,"alive":[`...), q.fields, s.RTTs)
	dst = append(dst, ']')
	if l.next != "" {
		dst = render.AppendString(append(dst, `,"next_cursor":`...), q.nextCursor(l))
	}
	return append(dst, "}\n"...)
}

// rowsList is a page of rows, and where it stands in the list.
type rowsList struct {
	*render.Rows
	next     string // the next page begins after this id; "" on the last page
	seen     pagecache.ReadPoint
	revision uint64
}

// listRows reads a page, which the caller releases. It has the revision of the first view, so it is
// never older than that revision.
func (s *Lists) listRows(r *exchange.Request, q query.Query) *rowsList {
	l, limit := &rowsList{Rows: render.NewRows()}, q.Limit
	for round := range aliveRounds {
		var page query.Page
		s.Node.View(func(replica *registry.Replica, mono time.Duration) {
			if round == 0 {
				l.seen, l.revision = pagecache.ReadPoint{Version: replica.Version(), Mono: mono}, replica.Revision()
			}
			l.List, page = replica.Query().Rows(q, mono, l.List)
		})
		l.next, q.After = page.Next, page.Next
		if q.Limit = limit - len(l.List); !page.More || q.Limit <= 0 {
			break
		}
	}
	r.SetRevision(l.revision)
	return l
}

// rowsTag returns the ETag of a page about the present.
func rowsTag(q *aliveQuery, l *rowsList) string {
	tag := params.NewETag(params.PageKey(q.question, q.cursor, q.Limit))
	for i := range l.List {
		row := &l.List[i]
		tag.Text(row.ID())
		tag.Number(row.Epoch)
		tag.Number(row.Revision)
		if row.Flapping {
			tag.Number(1)
		}
	}
	tag.Text(l.next)
	return tag.String()
}

// aliveTag returns the ETag of a page about the past.
func aliveTag(q *aliveQuery, leases []wire.Lease, next string) string {
	tag := params.NewETag(params.PageKey(q.question, q.cursor, q.Limit))
	for i := range leases {
		tag.Text(leases[i].ID)
		tag.Number(leases[i].Epoch)
		tag.Number(leases[i].Revision)
		if leases[i].Flapping {
			tag.Number(1)
		}
	}
	tag.Text(next)
	return tag.String()
}
