package dns

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

const (
	// pageSize is how many leases or services are copied while the replica is locked.
	pageSize = 1000
	// maxSpellings is how many services or nodes with capitals can share one name.
	maxSpellings = 8
)

// catalog is the source of a node.
type catalog struct {
	node        Node
	namespaces  map[string]string // the served ones by their names in lower case; empty for all
	listUnready bool

	consulNamespace string
	sharedName      string     // of the shared node, in lower case
	self            netip.Addr // its address, unless it has a record

	directories cache[*directory]
	services    cache[*service]
	records     cache[*record]
}

// directory has the names of services, or of nodes, that a lookup in lower case does not find.
type directory struct {
	spellings map[string][]string // names with capitals, by their lower case
	parents   map[string]bool     // "b" if there is a name "a.b"
}

func newDirectory() *directory {
	return &directory{spellings: make(map[string][]string), parents: make(map[string]bool)}
}

func (d *directory) addName(name string) {
	folded := foldCase(name)
	if folded != name && len(d.spellings[folded]) < maxSpellings {
		d.spellings[folded] = append(d.spellings[folded], name)
	}
	for parent := range parentNames(folded) {
		d.parents[parent] = true
	}
}

// findNode returns the first node that read finds under a spelling of name.
func (d *directory) findNode(name string, read func(spelling string) *record) (found *record, isParent bool) {
	for _, spelling := range d.spellings[name] {
		if found = read(spelling); found != nil {
			return found, false
		}
	}
	return nil, d.parents[name]
}

func newCatalog(cfg Config, self netip.Addr) *catalog {
	c := &catalog{
		node: cfg.Node, namespaces: make(map[string]string), listUnready: cfg.Unready == UnreadyLast,
		consulNamespace: cfg.ConsulNamespace, sharedName: foldCase(cfg.ConsulNode), self: self,
	}
	for _, ns := range cfg.Namespaces {
		c.namespaces[foldCase(ns)] = ns
	}
	return c
}

func (c *catalog) status() api.Status { return c.node.Status() }

// servesNamespace takes the namespace of a parsedName.
func (c *catalog) servesNamespace(folded string) bool {
	if folded == consulNamespace {
		return len(c.namespaces) == 0 || c.namespaces[foldCase(c.consulNamespace)] == c.consulNamespace
	}
	return len(c.namespaces) == 0 || c.namespaces[folded] != ""
}

func (c *catalog) findEndpoints(name parsedName) (found *endpoints, isParent bool) {
	ns := c.namespaces[name.namespace]
	var irregular uint64
	c.node.View(func(r *registry.Replica, _ time.Duration) {
		if name.namespace == consulNamespace {
			ns = c.consulNamespace
		} else if len(c.namespaces) == 0 {
			ns = r.Leases().NamespaceIgnoringCase(name.namespace)
		}
		irregular = r.Leases().IrregularServices(ns)
	})
	if ns == "" {
		return nil, name.parentOfSRV
	}
	dir := c.findDirectory(ns, irregular)
	find := func(name string) *service { return c.findService(ns, append([]string{name}, dir.spellings[name]...)) }
	return selectEndpoints(name, find, func() *directory { return dir })
}

// findDirectory returns the directory of a namespace whose IrregularServices is given.
func (c *catalog) findDirectory(ns string, irregular uint64) *directory {
	if irregular == 0 {
		return noNames
	}
	return c.directories.load(ns, irregular, func() (*directory, int) { return c.readDirectory(ns) })
}

var noNames = new(directory)

func (c *catalog) readDirectory(ns string) (dir *directory, size int) {
	dir = newDirectory()
	for after := ""; ; {
		var page []query.ServiceCount
		c.node.View(func(r *registry.Replica, _ time.Duration) { page = r.Query().Services(ns, after, pageSize) })
		for _, count := range page {
			if !isOnlyRoom(count) {
				dir.addName(count.Service)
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
			return !ok || isOnlyRoom(count) || count.Alive+count.Held == 0 && !c.listUnready
		})
	})
	if len(spellings) == 0 {
		return nil
	}
	key := ns + "/" + strings.Join(spellings, "/")
	return c.services.load(key, revision, func() (*service, int) {
		svc := newService()
		svc.listUnready = c.listUnready
		for _, name := range spellings {
			c.readInstances(svc, ns, name)
		}
		return svc, svc.size
	})
}

// countService returns the counts of one service. Names are UTF-8, so no other one sorts
// between before and name.
func countService(r *registry.Replica, ns, name string) (query.ServiceCount, bool) {
	last := len(name) - 1
	before := name[:last] + string([]byte{name[last] - 1, 0xff})
	if list := r.Query().Services(ns, before, 1); len(list) == 1 && list[0].Service == name {
		return list[0], true
	}
	return query.ServiceCount{}, false
}

// isOnlyRoom reports whether a service is only a room, whose name its visitors may have chosen.
func isOnlyRoom(c query.ServiceCount) bool {
	return c.Tickets == c.Alive+c.Draining+c.Held || !params.Discoverable(c.Service)
}

// readInstances adds the listed instances of a service to svc.
func (c *catalog) readInstances(svc *service, ns, name string) {
	var spec lease.Spec
	c.eachRow(query.Query{NS: ns, Service: name}, func(row *query.Row) {
		ready := row.State == lease.Alive
		fallback := row.State == lease.Held && row.Resumes != lease.Draining && wire.IsFallback(row.HeldReason)
		if svc.size++; !row.ByTicket() && (ready || fallback || c.listUnready) {
			row.Spec(&spec)
			svc.addInstance(&instance{weight: 1, ready: ready, fallback: fallback, registration: registrationOf(row, &spec)}, &spec)
		}
	})
}

// eachRow visits the leases of a query. It locks the replica only while it copies a page.
func (c *catalog) eachRow(q query.Query, visit func(*query.Row)) {
	var rows []query.Row
	q.Limit = pageSize
	for page := (query.Page{More: true}); page.More; q.After = page.Next {
		c.node.View(func(r *registry.Replica, mono time.Duration) { rows, page = r.Query().Rows(q, mono, rows[:0]) })
		for i := range rows {
			visit(&rows[i])
		}
	}
}
