package rest

import (
	"cmp"
	"strconv"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
)

// listPage is the page of a list that a request asks for.
type listPage struct {
	asked params.ListKey
	from  params.PageCursor
	limit int
}

// beginPage reads the limit and the cursor, and waits for the revision of the cursor.
func beginPage(s *ops.Service, r *exchange.Request, asked params.ListKey) (p listPage, err error) {
	p = listPage{asked: asked, limit: r.Query.Limit(), from: r.Query.Cursor(asked)}
	if err := r.Query.Err(); err != nil {
		return p, err
	}
	return p, s.AwaitPosition(r.HTTP.Context(), p.from.Revision)
}

// beginNumberedPage is beginPage for a list that is sorted by offset or revision. It also
// returns the number after which the page begins, 0 for the first page.
func beginNumberedPage(s *ops.Service, r *exchange.Request, asked params.ListKey) (p listPage, after uint64, err error) {
	if p, err = beginPage(s, r, asked); err != nil || p.from.After == "" {
		return p, 0, err
	}
	if after, err = strconv.ParseUint(p.from.After, 10, 64); err != nil {
		r.Query.FailCursor()
	}
	return p, after, r.Query.Err()
}

// nextCursor returns the cursor for the page after an item. It has the revision of the first page.
func (p listPage) nextCursor(r *exchange.Request, last string) string {
	return params.PageCursor{After: last, Revision: cmp.Or(p.from.Revision, r.Reading.Revision)}.Encode(p.asked)
}

// pageTag returns the ETag of a page. add adds what identifies the state of one item.
func pageTag[T any](p listPage, items []T, more bool, add func(*params.ETag, *T)) string {
	tag := params.NewETag(params.PageKey(p.asked, p.from, p.limit))
	for i := range items {
		add(&tag, &items[i])
	}
	if more {
		tag.Number(1)
	}
	return tag.String()
}
