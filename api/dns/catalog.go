package dns

import (
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/registry"
)

const (
	// pageSize is how many leases or services are copied while the replica is locked.
	pageSize = 1000
	// maxSpellings is how many services with capitals can share one name.
	maxSpellings = 8
)

// catalog finds the instances behind a name.
type catalog struct {
	node        Node
	namespaces  map[string]string // the served ones by their names in lower case; empty for all
	listUnready bool
	directories cache[*directory]
	services    cache[*service]
}

// directory has the names of a namespace that a lookup in lower case does not find.
type directory struct {
	spellings map[string][]string // services with capitals, by their names in lower case
	parents   map[string]bool     // "b" if there is a service "a.b"
}

func newCatalog(cfg Config) *catalog {
	c := &catalog{node: cfg.Node, namespaces: make(map[string]string), listUnready: cfg.Unready == UnreadyLast}
	for _, ns := range cfg.Namespaces {
		c.namespaces[foldCase(ns)] = ns
	}
	return c
}

func (c *catalog) servesNamespace(folded string) bool {
	return len(c.namespaces) == 0 || c.namespaces[folded] != ""
}

// findEndpoints returns the endpoints of the first selector that has instances. If none
// has, it returns nil and tells whether there are names below this one.
func (c *catalog) findEndpoints(name parsedName) (found *endpoints, isParent bool) {
	ns := c.namespaces[name.namespace]
	var revision uint64
	c.node.View(func(r *registry.Replica, _ time.Duration) {
		revision = r.Revision()
		if len(c.namespaces) == 0 {
			ns = r.NamespaceIgnoringCase(name.namespace)
		}
	})
	isParent = name.parentOfSRV
	if ns == "" {
		return nil, isParent
	}
	dir := c.directories.load(ns, revision, func() (*directory, int) { return c.readDirectory(ns) })
	for _, sel := range name.selectors {
		isParent = isParent || sel.tag == "" && dir.parents[sel.service]
		svc := c.findService(ns, append([]string{sel.service}, dir.spellings[sel.service]...))
		if svc == nil {
			continue
		}
		if found := svc.endpointsWithTag(sel.tag); found != nil {
			return found, false
		}
		isParent = isParent || svc.tagParents[sel.tag]
	}
	return nil, isParent
}

func (c *catalog) readDirectory(ns string) (dir *directory, size int) {
	dir = &directory{spellings: make(map[string][]string), parents: make(map[string]bool)}
	for after := ""; ; {
		var page []registry.ServiceCount
		c.node.View(func(r *registry.Replica, _ time.Duration) { page = r.Services(ns, after, pageSize) })
		for _, count := range page {
			folded := foldCase(count.Service)
			if folded != count.Service && len(dir.spellings[folded]) < maxSpellings {
				dir.spellings[folded] = append(dir.spellings[folded], count.Service)
			}
			for parent := range parentNames(folded) {
				dir.parents[parent] = true
			}
			after = count.Service
		}
		size += len(page)
		if len(page) < pageSize {
			return dir, size
		}
	}
}

// findService returns the instances of all spellings of a service, or nil. Names that do
// not exist never enter the cache.
func (c *catalog) findService(ns string, spellings []string) *service {
	var revision uint64
	c.node.View(func(r *registry.Replica, _ time.Duration) {
		spellings = slices.DeleteFunc(spellings, func(name string) bool {
			count, ok := countService(r, ns, name)
			revision = max(revision, count.Revision)
			return !ok || count.Alive == 0 && !c.listUnready
		})
	})
	if len(spellings) == 0 {
		return nil
	}
	key := ns + "/" + strings.Join(spellings, "/")
	return c.services.load(key, revision, func() (*service, int) {
		svc := newService()
		for _, name := range spellings {
			c.readInstances(svc, registry.Query{NS: ns, Service: name, Limit: pageSize})
		}
		return svc, svc.size
	})
}

// countService returns the counts of one service. Names are ASCII, so no other one sorts
// between before and name.
func countService(r *registry.Replica, ns, name string) (registry.ServiceCount, bool) {
	last := len(name) - 1
	before := name[:last] + string([]byte{name[last] - 1, 0xff})
	if list := r.Services(ns, before, 1); len(list) == 1 && list[0].Service == name {
		return list[0], true
	}
	return registry.ServiceCount{}, false
}

// readInstances adds the leases of a query to svc. It unlocks the replica after each page.
func (c *catalog) readInstances(svc *service, q registry.Query) {
	var (
		rows []registry.Row
		spec registry.Spec
	)
	for page := (registry.Page{More: true}); page.More; q.After = page.Next {
		c.node.View(func(r *registry.Replica, mono time.Duration) { rows, page = r.Rows(q, mono, rows[:0]) })
		svc.size += len(rows)
		for i := range rows {
			if ready := rows[i].State == registry.Alive; ready || c.listUnready {
				rows[i].Spec(&spec)
				svc.addInstance(&spec, ready)
			}
		}
	}
}
