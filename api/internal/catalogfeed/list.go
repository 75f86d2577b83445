package catalogfeed

import (
	"encoding/base64"
	"encoding/json"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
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

// List returns a page of all that the catalog of a namespace has.
func (f *Feed) List(ns string, from Cursor) wire.Catalog {
	page := wire.Catalog{Revision: from.Revision, Entries: []wire.CatalogEntry{}}
	var size tally
	for step := 0; step < maxListSteps && !size.fillsPage(); step++ {
		q := registry.Query{NS: catalog.RecordNS(ns), After: string(from.After), Limit: viewStep}
		if from.Leases {
			q.NS = ns
		}
		var found registry.Page
		f.node.View(func(r *registry.Replica, _ time.Duration) {
			if found, page.FirstRevision = r.List(q), r.IndexOrigin(); page.Revision == 0 {
				page.Revision = r.Revision()
			}
		})
		for i := range found.Leases {
			l := &found.Leases[i]
			if !isShown(l) {
				continue
			}
			page.Entries = append(page.Entries, entryOf(l))
			if size.add(&page.Entries[len(page.Entries)-1], 1); size.fillsPage() {
				found.More, found.Next = true, l.ID
				break
			}
		}
		switch {
		case found.More:
			from.After = []byte(found.Next)
		case from.Leases:
			return page
		default:
			from.Leases, from.After = true, nil
		}
	}
	from.Revision = page.Revision
	page.More, page.NextCursor = true, from.encode()
	return page
}
