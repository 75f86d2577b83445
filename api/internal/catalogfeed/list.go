package catalogfeed

import (
	"encoding/base64"
	"encoding/json"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// maxListSteps bounds the work for one page in a namespace that is mostly presence.
const maxListSteps = 200

// Cursor is the place at which a listing continues. A listing has the records first, and then
// the leases. The zero value is its beginning.
type Cursor struct {
	Revision uint64 // of the first page
	Leases   bool   // the records are done
	After    []byte // the last id
}

// ParseCursor returns the cursor of a page's NextCursor, or of "".
func ParseCursor(text string) (c Cursor, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	ok = text == "" || err == nil && json.Unmarshal(data, &c) == nil && c.Revision > 0
	return c, ok
}

func (c Cursor) encode() string {
	data, _ := json.Marshal(c) // has no type that can fail
	return base64.RawURLEncoding.EncodeToString(data)
}

// listings lets a node read one page at a time, and lets all who wait for the same page share it.
// After a restore all agents list at once, which must leave the processors to the renewals.
type listings struct {
	turn sync.Mutex // held while a page is read; taken before mu

	mu      sync.Mutex
	waiting map[place]func() listed // the reads that have not begun
}

// place is where a page begins.
type place struct {
	ns, after string
	leases    bool
}

// listed is a page with the revision at which it was begun, and the place of the next one.
type listed struct {
	wire.Catalog
	next place
}

// List returns a page of all that the catalog of a namespace has. It is read after the call began.
// Callers share its entries, and must not change them.
func (f *Feed) List(ns string, from Cursor) wire.Catalog {
	page := f.joinRead(place{ns, string(from.After), from.Leases})()
	if from.Revision > 0 {
		page.Revision = from.Revision
	}
	if page.More {
		page.NextCursor = Cursor{page.Revision, page.next.leases, []byte(page.next.after)}.encode()
	}
	return page.Catalog
}

func (f *Feed) joinRead(at place) func() listed {
	l := &f.listings
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting[at] == nil {
		l.waiting[at] = sync.OnceValue(func() listed {
			l.turn.Lock()
			defer l.turn.Unlock()
			l.mu.Lock()
			delete(l.waiting, at)
			l.mu.Unlock()
			return f.readPage(at)
		})
	}
	return l.waiting[at]
}

func (f *Feed) readPage(at place) listed {
	page := wire.Catalog{Entries: []wire.CatalogEntry{}, More: true}
	var (
		size  tally
		rows  []query.Row
		lease lease.Lease // reused, since most are presence
	)
	for step := 0; step < maxListSteps && page.More && !size.fillsPage(); step++ {
		q := query.Query{NS: catalog.RecordNS(at.ns), After: at.after, Limit: viewStep}
		if at.leases {
			q.NS = at.ns
		}
		var found query.Page
		f.node.View(func(r *registry.Replica, mono time.Duration) {
			rows, found = r.Query().Rows(q, mono, rows[:0])
			if page.FirstRevision = r.IndexOrigin(); step == 0 {
				page.Revision = r.Revision()
			}
		})
		for i := range rows {
			if rows[i].CopyTo(&lease); !isShown(&lease) {
				continue
			}
			page.Entries = append(page.Entries, entryOf(new(rows[i].Lease())))
			if size.add(&page.Entries[len(page.Entries)-1], 1); size.fillsPage() {
				found.More, found.Next = true, lease.ID
				break
			}
		}
		if at.after = found.Next; !found.More {
			page.More, at.leases, at.after = !at.leases, true, ""
		}
	}
	return listed{page, at}
}
