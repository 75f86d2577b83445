package session

import (
	"context"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

// isRead reports whether an op is a list or a lookup.
func isRead(op string) bool { return op == wire.OpList || op == wire.OpLookup }

// admitRead refuses a read that is invalid, or that reaches a node which is overloaded or cut off.
// A session reads the local replica, and its response cannot say how stale that is.
func (c *session) admitRead(f *params.Members) error {
	if err := f.Done(); err != nil {
		return err
	}
	if err := c.server.RefuseWhenCrowded(); err != nil {
		return err
	}
	return c.server.CheckQuiet(wire.Unknown)
}

func (c *session) lookUp(_ context.Context, q *call, f *params.Members) (any, func(), error) {
	asked := f.Lookup()
	if err := c.admitRead(f); err != nil {
		return nil, nil, err
	}
	if err := c.server.Access.AuthorizeLookup(c.caller, asked); err != nil {
		return nil, nil, err
	}
	var found wire.Found
	c.server.Node.View(func(r *registry.Replica, mono time.Duration) { found = c.server.Lookup(q.ns, asked, r, mono) })
	return found, nil, nil
}

// listLeases returns one page, which may be short although more follow.
func (c *session) listLeases(_ context.Context, q *call, f *params.Members) (any, func(), error) {
	query := f.ListQuery(q.ns)
	if err := c.admitRead(f); err != nil {
		return nil, nil, err
	}
	if err := c.server.Access.AuthorizeList(c.caller, &query); err != nil {
		return nil, nil, err
	}

	page, size := c.readPage(query)
	tested := c.beginLinkTest(size)
	if tested == nil {
		return page, nil, nil
	}

	q.hold.Release() // the caller's other sessions must not wait for this link
	<-tested
	if err := q.hold.Reserve(c.open, budget.Page); err != nil {
		return nil, nil, err
	}
	page, _ = c.readPage(query)
	return page, nil, nil
}

// readPage returns a page, and about how many bytes it has, or 0 if it is never shortened.
func (c *session) readPage(q query.Query) (shown wire.AlivePage, bulk int) {
	rows := render.NewRows()
	defer rows.Release()

	c.server.Node.View(func(r *registry.Replica, mono time.Duration) {
		var page query.Page
		rows.List, page = r.Query().Rows(q, mono, rows.List)
		shown.Revision, shown.NextCursor = r.Revision(), page.Next
	})

	mayShorten := q.Owner == "" || q.Service == "" // docs/reference/websocket.md promises the whole list otherwise
	fitting, bulk := c.countFitting(rows.List, mayShorten)
	if fitting < len(rows.List) {
		shown.NextCursor = rows.List[fitting-1].ID()
		rows.List = slices.Delete(rows.List, fitting, len(rows.List))
	}

	shown.Alive = rows.Leases(c.server.RTTs)
	shown.Count = len(shown.Alive)
	return shown, bulk
}

// countFitting returns how many of the rows a page can have, and its bulk as readPage does.
func (c *session) countFitting(rows []query.Row, mayShorten bool) (fitting, bulk int) {
	c.mu.Lock()
	bulkSize := c.bulkSizeLocked()
	c.mu.Unlock()

	var grant registry.Grant
	size := 0
	for i := range rows {
		if mayShorten && i >= minListPage {
			bulk = size + i*leaseOverhead
		}
		if size > maxListBytes || bulkSize > 0 && bulk > bulkSize {
			return i, bulk
		}

		rows[i].Spec(&grant.Spec)
		size += registry.CommandSize(&grant)
	}
	return len(rows), bulk
}

// maxListBytes ends a page of leases with large meta early, since its frame waits in memory.
const maxListBytes = 256 << 10

const (
	// minListPage is the number of leases below which the window shortens no page, since each page costs a round trip.
	minListPage = 10
	// leaseOverhead is about how much longer a lease is in a list than in the log, in bytes.
	leaseOverhead = 256
)

// readWeight is the least weight of a list or a lookup. Their frames are small and their responses
// may be large, so few of them may wait for a client that does not read.
const readWeight = maxWeight / 16
