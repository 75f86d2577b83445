package inventory

import (
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// The next snapshot scans a small catalog again, and reuses the suspects of a large one. The cluster's limit on
// records bounds the number of large catalogs, and so the size of the cache.
const (
	largeCatalog     = stepSize // records
	maxLargeCatalogs = catalog.MaxRecords / largeCatalog
)

// suspects has the keys of the records of one catalog that may have a bad check.
type suspects struct {
	keys     map[string]bool
	mark     history.Mark
	revision uint64 // keys has all changes up to it
	records  int    // at the last scan
}

// suspectKeys returns the keys of the namespace's suspects, in order.
func (n *namespace) suspectKeys() []string {
	s := n.suspects.take(n.name)
	if s == nil || !n.follow(s) {
		s = n.scanCatalog()
	}

	keys := slices.Sorted(maps.Keys(s.keys))
	if s.records >= largeCatalog {
		n.suspects.put(n.name, s)
	}
	return keys
}

// scanCatalog reads all records. The next follow catches up with those that change meanwhile.
func (n *namespace) scanCatalog() *suspects {
	s := &suspects{keys: map[string]bool{}}
	n.read(func(r *registry.Replica) { s.mark, s.revision = r.History().Mark(), r.Revision() })

	n.visitLeases(query.Query{NS: catalog.RecordNS(n.name)}, func(stored *lease.Lease) {
		s.records++
		s.update(stored.ID, stored)
	})
	return s
}

// follow applies the new events of the catalog. It returns false if some are missing.
func (n *namespace) follow(s *suspects) bool {
	ns := catalog.RecordNS(n.name)
	filter := history.NewBlockFilter(history.Interest{NS: ns})

	for more := true; more; runtime.Gosched() { // renewals go first
		var events []history.Event
		var kept bool
		n.read(func(r *registry.Replica) {
			if r.History().Mark().Continues(s.mark) { // else a snapshot or a backup has replaced the replica
				events, s.revision, kept = r.History().FilterEvents(filter, s.revision, stepSize)
			}
			more = s.revision < r.Revision()
		})
		if !kept {
			return false
		}

		for _, e := range events {
			if e.NS == ns {
				s.update(e.ID, e.Lease)
			}
		}
		n.work.Add(int64(len(events) / cheapPerThing))
	}
	return true
}

// update takes the record that a key has now, or nil.
func (s *suspects) update(key string, stored *lease.Lease) {
	if catalog.MayHaveBadCheck(stored) {
		s.keys[strings.Clone(key)] = true // the key shares the memory of the record
	} else {
		delete(s.keys, key)
	}
}

// suspectCache hands suspects from one snapshot to the next. It is safe for concurrent use.
type suspectCache struct {
	mu          sync.Mutex // guards byNamespace
	byNamespace map[string]*suspects
}

// take removes and returns the suspects of a namespace, or nil.
func (c *suspectCache) take(ns string) *suspects {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.byNamespace[ns]
	delete(c.byNamespace, ns)
	return s
}

func (c *suspectCache) put(ns string, s *suspects) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byNamespace == nil || len(c.byNamespace) > maxLargeCatalogs { // then some have shrunk
		c.byNamespace = map[string]*suspects{}
	}
	c.byNamespace[ns] = s
}
