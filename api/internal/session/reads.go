package session

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/params"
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
func (c *session) readPage(query query.Query) (shown wire.AlivePage, bulk int) {
	c.mu.Lock()
	bulkSize := c.bulkSizeLocked()
	c.mu.Unlock()
	mayShorten := query.Owner == "" || query.Service == "" // docs/reference/websocket.md promises the whole list otherwise

	shown.Alive = []wire.Lease{}
	c.server.Node.View(func(r *registry.Replica, mono time.Duration) {
		page := r.Query().List(query)
		shown.Revision, shown.NextCursor = r.Revision(), page.Next
		size := 0
		for i := range page.Leases {
			if mayShorten && i >= minListPage {
				bulk = size + i*leaseOverhead
			}
			if size > maxListBytes || bulkSize > 0 && bulk > bulkSize {
				shown.NextCursor = page.Leases[i-1].ID
				break
			}
			size += registry.CommandSize(&registry.Grant{Spec: page.Leases[i].Spec})
			shown.Alive = append(shown.Alive, c.server.ShowLive(&page.Leases[i], r, mono))
		}
	})
	shown.Count = len(shown.Alive)
	return shown, bulk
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
