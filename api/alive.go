package api

import (
	"context"
	"encoding/binary"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// aliveQuery is a decoded GET /v1/alive.
type aliveQuery struct {
	registry.Query
	fields   []string // of a lease to return; nil for all
	past     *past    // a moment of the past; nil for now
	question question
	cursor   cursor // zero on the first page
}

func (r *request) aliveQuery() (q aliveQuery, err error) {
	q.NS = r.ns
	if q.Service, err = r.query.text(paramService, isService); err != nil {
		return q, err
	}
	if q.Prefix, err = r.query.text(paramPrefix, isPrefix); err != nil {
		return q, err
	}
	if q.Tags, err = r.query.tags(); err != nil {
		return q, err
	}
	if q.Meta, err = r.query.meta(); err != nil {
		return q, err
	}
	if q.States, err = r.query.states(); err != nil {
		return q, err
	}
	if q.fields, err = r.query.fields(); err != nil {
		return q, err
	}
	if q.Limit, err = r.query.limit(); err != nil {
		return q, err
	}
	if q.past, err = r.query.past(); err != nil {
		return q, err
	}
	if q.Flapping, err = r.query.flapping(q.past); err != nil {
		return q, err
	}
	q.question = q.canonicalQuestion()
	q.cursor, err = r.query.cursor(q.question)
	q.After = q.cursor.after
	return q, err
}

// canonicalQuestion returns the query in its canonical form, without cursor and limit.
func (q *aliveQuery) canonicalQuestion() question {
	ask := question("alive").with(q.NS, q.Service, q.Prefix).with(q.Tags...)
	for _, p := range q.Meta {
		ask = ask.with(p.Key, p.Value)
	}
	for _, state := range q.States {
		ask = append(ask, byte(state))
	}
	ask = ask.with(q.fields...)
	if q.Flapping != nil {
		ask = ask.with(paramFlapping, strconv.FormatBool(*q.Flapping))
	}
	if q.past != nil {
		ask = q.past.addTo(ask)
	}
	return ask
}

// flapping returns the flapping parameter, nil when it is not given. Only a query about
// the present may have it.
func (q query) flapping(p *past) (*bool, error) {
	text, there := q.get(paramFlapping)
	if !there {
		return nil, nil
	}
	asked := text == "true"
	switch {
	case !asked && text != "false":
		return nil, invalid(paramFlapping, "flapping %s: want true or false", quote(text))
	case p != nil:
		return nil, invalid(paramFlapping, "flapping is not known of the past: want it without at and at_revision")
	}
	return &asked, nil
}

// tags returns the tags that a lease must have, sorted, each once.
func (q query) tags() ([]string, error) {
	tags := slices.DeleteFunc(slices.Clone(q[paramTag]), isEmpty)
	if len(tags) > wire.MaxTags {
		return nil, invalid(paramTag, "%d tags: at most %d", len(tags), wire.MaxTags)
	}
	for _, tag := range tags {
		if complaint := isTag(tag); complaint != "" {
			return nil, invalid(paramTag, "tag %s: %s", quote(tag), complaint)
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}

func isEmpty(text string) bool { return text == "" }

// meta returns the pairs of meta.K=V that a lease must have, sorted by key.
func (q query) meta() (pairs []registry.Pair, err error) {
	for name, given := range q {
		key, ok := strings.CutPrefix(name, paramMeta)
		if !ok {
			continue
		}
		if isMetaKey(key) != "" || isMetaValue(given[0]) != "" {
			return nil, invalid(name, "%s: want a key of 1 to %d and a value of at most %d bytes of UTF-8", quote(name), wire.MaxMetaKey, wire.MaxMetaValue)
		}
		pairs = append(pairs, registry.Pair{Key: key, Value: given[0]})
	}
	if len(pairs) > wire.MaxMetaPairs {
		return nil, invalid(paramMeta, "%d pairs of meta: at most %d", len(pairs), wire.MaxMetaPairs)
	}
	slices.SortFunc(pairs, func(a, b registry.Pair) int { return strings.Compare(a.Key, b.Key) })
	return pairs, nil
}

// states returns the states to list, sorted, each once. One parameter may name several,
// separated by commas.
func (q query) states() (states []registry.LeaseState, err error) {
	for _, list := range q[paramState] {
		for name := range strings.SplitSeq(list, ",") {
			state, ok := registry.ParseLeaseState(name)
			if !ok || state > registry.Held {
				return nil, invalid(paramState, "state %s: want alive, draining or held", quote(name))
			}
			states = append(states, state)
		}
	}
	slices.Sort(states)
	return slices.Compact(states), nil
}

// fields returns the fields of a lease to return, sorted, each once; nil for all.
func (q query) fields() ([]string, error) {
	list, _ := q.get(paramFields)
	if list == "" {
		return nil, nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if _, ok := leaseFields[name]; !ok {
			return nil, invalid(paramFields, "%s is not a field of a lease", quote(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (q query) cursor(asked question) (cursor, error) {
	text, _ := q.get(paramCursor)
	if text == "" {
		return cursor{}, nil
	}
	return decodeCursor(text, asked)
}

// numberCursor returns the cursor of a list that is sorted by offset or revision, and the
// number after which the page begins, 0 for the first page.
func (r *request) numberCursor(asked question) (cursor, uint64, error) {
	from, err := r.query.cursor(asked)
	if err != nil || from.after == "" {
		return from, 0, err
	}
	after, err := strconv.ParseUint(from.after, 10, 64)
	if err != nil {
		return from, 0, badCursor()
	}
	return from, after, nil
}

// pageOf returns a question with the position and the size of one page.
func pageOf(asked question, c cursor, limit int) question {
	return slices.Clone(asked).with("page", c.after, strconv.Itoa(limit))
}

// aliveRounds is how many views one request may take to fill a page. The work in one view
// is bounded, so a page may come back short.
const aliveRounds = 16

// getAlive lists the leases that are alive, or were alive at a moment of the past.
func (s *Server) getAlive(_ context.Context, r *request) (answer, error) {
	q, err := r.aliveQuery()
	if err != nil {
		return answer{}, err
	}
	if err := s.awaitPosition(r.http.Context(), q.cursor.revision); err != nil {
		return answer{}, err
	}
	switch {
	case q.past != nil:
		return s.alivePast(r, &q)
	case wantsCBOR(r.http.Header["Accept"]):
		return s.aliveAny(r, &q)
	}
	return s.aliveText(r, &q)
}

// aliveAny answers with a page that is encoded for this request alone.
func (s *Server) aliveAny(r *request, q *aliveQuery) (answer, error) {
	l := rowsLists.Get().(*rowsList)
	defer l.release()
	s.listRows(r, q.Query, l)
	tag := rowsTag(q, l)
	r.header.Set("Etag", tag)
	if matches(r.http.Header["If-None-Match"], tag) {
		return answer{status: http.StatusNotModified}, nil
	}
	page := wire.AlivePage{Revision: l.revision, Count: len(l.rows), Alive: s.showRows(l.rows)}
	if l.next != "" {
		page.NextCursor = q.nextCursor(l)
	}
	if q.fields == nil {
		return answer{status: http.StatusOK, body: page}, nil
	}
	return answer{status: http.StatusOK, body: project(page, q.fields)}, nil
}

// nextCursor returns the cursor for the next page. It has the revision of the first page.
func (q *aliveQuery) nextCursor(l *rowsList) string {
	c := cursor{after: l.next, revision: q.cursor.revision}
	if c.revision == 0 {
		c.revision = l.revision
	}
	return c.encode(q.question)
}

// firstRevision returns the revision of the first page, for the next cursor.
func (r *request) firstRevision(c cursor) uint64 {
	if c.revision != 0 {
		return c.revision
	}
	return r.reading.revision
}

// aliveTag returns the ETag of a page about the past.
func aliveTag(q *aliveQuery, leases []wire.Lease, next string) string {
	tag := newEtag(pageOf(q.question, q.cursor, q.Limit))
	for i := range leases {
		tag.text(leases[i].ID)
		tag.number(leases[i].Epoch)
		tag.number(leases[i].Revision)
		if leases[i].Flapping {
			tag.number(1)
		}
	}
	tag.text(next)
	return tag.String()
}

// projected is an AlivePage whose leases have only some of their fields.
type projected struct {
	Revision   uint64           `json:"revision"`
	Count      int              `json:"count"`
	Alive      []map[string]any `json:"alive"`
	NextCursor string           `json:"next_cursor,omitempty"`
}

func project(page wire.AlivePage, names []string) projected {
	p := projected{page.Revision, page.Count, make([]map[string]any, len(page.Alive)), page.NextCursor}
	for i := range page.Alive {
		p.Alive[i] = make(map[string]any, len(names))
		for _, name := range names {
			p.Alive[i][name] = leaseFields[name](&page.Alive[i])
		}
	}
	return p
}

// leaseFields returns the value of a field by its name.
var leaseFields = map[string]func(*wire.Lease) any{
	"ns":            func(l *wire.Lease) any { return l.NS },
	"id":            func(l *wire.Lease) any { return l.ID },
	"service":       func(l *wire.Lease) any { return l.Service },
	"address":       func(l *wire.Lease) any { return l.Address },
	"port":          func(l *wire.Lease) any { return l.Port },
	"tags":          func(l *wire.Lease) any { return l.Tags },
	"meta":          func(l *wire.Lease) any { return l.Meta },
	"state":         func(l *wire.Lease) any { return l.State },
	"held_reason":   func(l *wire.Lease) any { return l.HeldReason },
	"was_draining":  func(l *wire.Lease) any { return l.WasDraining },
	"epoch":         func(l *wire.Lease) any { return l.Epoch },
	"seq":           func(l *wire.Lease) any { return l.Seq },
	"ttl_ms":        func(l *wire.Lease) any { return l.TTLMS },
	"expires_in_ms": func(l *wire.Lease) any { return l.ExpiresInMS },
	"granted_at":    func(l *wire.Lease) any { return l.GrantedAt },
	"renewed_at":    func(l *wire.Lease) any { return l.RenewedAt },
	"renewals":      func(l *wire.Lease) any { return l.Renewals },
	"missed":        func(l *wire.Lease) any { return l.Missed },
	"late":          func(l *wire.Lease) any { return l.Late },
	"flapping":      func(l *wire.Lease) any { return l.Flapping },
	"rtt_ms":        func(l *wire.Lease) any { return l.RTTMS },
	"revision":      func(l *wire.Lease) any { return l.Revision },
}

// aliveText answers in JSON. Requests for the same page at the same time share one text.
func (s *Server) aliveText(r *request, q *aliveQuery) (answer, error) {
	var now readPoint
	s.node.View(func(replica *registry.Replica, mono time.Duration) { now = readPoint{replica.Version(), mono} })
	given := r.http.Header["If-None-Match"]
	enough := func(p *page) bool { return p.text != nil || matches(given, p.tag) }
	p, shared := s.pages.get(q.pageKey(), now, enough, func(p *page) { s.writePage(r, q, p) })
	r.page = p // until it is sent
	r.reading.revision, r.reading.viewed = p.revision, true
	r.header["Etag"] = []string{p.tag}
	if matches(given, p.tag) {
		return answer{status: http.StatusNotModified}, nil
	}
	s.metrics.countPage(shared)
	return answer{status: http.StatusOK, raw: p.text.body}, nil
}

// pageKey returns the key under which a page is shared: everything that its text depends
// on, except the state of the registry.
func (q *aliveQuery) pageKey() []byte {
	return binary.BigEndian.AppendUint64(pageOf(q.question, q.cursor, q.Limit), q.cursor.revision)
}

// writePage reads a page from the registry and encodes it, unless If-None-Match says that
// the client has it.
func (s *Server) writePage(r *request, q *aliveQuery, p *page) {
	l := rowsLists.Get().(*rowsList)
	defer l.release()
	s.listRows(r, q.Query, l)
	p.tag, p.revision = rowsTag(q, l), l.revision
	if !matches(r.http.Header["If-None-Match"], p.tag) {
		p.text = newPageText(pageHead + len(l.rows)*rowSize(q.fields))
		p.text.body = s.appendPage(p.text.body, q, l)
	}
	p.readAt = l.seen
}

// How many bytes are allocated for a page at first.
const (
	pageHead  = 512
	wholeSize = 440 // of a typical lease
	fieldSize = 48
)

func rowSize(fields []string) int {
	if fields == nil {
		return wholeSize
	}
	return fieldSize * len(fields)
}

// appendPage appends a page as JSON, byte for byte as encoding/json writes a
// wire.AlivePage or a projected one.
func (s *Server) appendPage(dst []byte, q *aliveQuery, l *rowsList) []byte {
	dst = strconv.AppendUint(append(dst, `{"revision":`...), l.revision, 10)
	dst = strconv.AppendInt(append(dst, `,"count":`...), int64(len(l.rows)), 10)
	dst = s.appendRows(append(dst, `,"alive":[`...), q.fields, l)
	dst = append(dst, ']')
	if l.next != "" {
		dst = appendString(append(dst, `,"next_cursor":`...), q.nextCursor(l))
	}
	return append(dst, "}\n"...)
}

func (s *Server) appendRows(dst []byte, fields []string, l *rowsList) []byte {
	columns := columnsOf(fields)
	for i := range l.rows {
		row := &l.rows[i]
		l.text.setRow(row, s.rtts.of(row.Epoch))
		dst = codec.AppendComma(dst, i)
		if columns == nil {
			dst = l.text.appendAll(dst)
		} else {
			dst = l.text.appendColumns(dst, columns)
		}
	}
	return dst
}

// rowsList is a page of rows from the registry. Its memory is pooled.
type rowsList struct {
	rows     []registry.Row
	next     string // the next page begins after this id; "" on the last page
	seen     readPoint
	revision uint64
	text     leaseText
}

var rowsLists = sync.Pool{New: func() any { return new(rowsList) }}

// release clears the list and gives it back to the pool.
func (l *rowsList) release() {
	clear(l.rows)
	clear(l.text.spec.Tags)
	clear(l.text.spec.Meta)
	text := leaseText{spec: registry.Spec{Tags: l.text.spec.Tags, Meta: l.text.spec.Meta}}
	*l = rowsList{rows: l.rows[:0], text: text}
	rowsLists.Put(l)
}

// listRows reads a page into l. The page has the revision of the first view, so it is
// never older than that revision.
func (s *Server) listRows(r *request, q registry.Query, l *rowsList) {
	limit := q.Limit
	for round := range aliveRounds {
		var page registry.Page
		s.node.View(func(replica *registry.Replica, mono time.Duration) {
			if round == 0 {
				l.seen, l.revision = readPoint{replica.Version(), mono}, replica.Revision()
			}
			l.rows, page = replica.Rows(q, mono, l.rows)
		})
		l.next, q.After = page.Next, page.Next
		if q.Limit = limit - len(l.rows); !page.More || q.Limit <= 0 {
			break
		}
	}
	r.reading.revision, r.reading.viewed = l.revision, true
}

// rowsTag returns the ETag of a page about the present.
func rowsTag(q *aliveQuery, l *rowsList) string {
	tag := newEtag(pageOf(q.question, q.cursor, q.Limit))
	for i := range l.rows {
		row := &l.rows[i]
		tag.text(row.ID())
		tag.number(row.Epoch)
		tag.number(row.Revision)
		if row.Flapping {
			tag.number(1)
		}
	}
	tag.text(l.next)
	return tag.String()
}
