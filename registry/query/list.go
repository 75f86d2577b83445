package query

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/lease"
)

// Query selects live leases. All its conditions must be true.
type Query struct {
	NS      string
	Service string // "" for any
	Prefix  string // of the id
	Owner   string // "" for any
	Parent  string // id of the parent; "" for any
	Tags    []string
	Meta    []lease.Pair
	States  []lease.State // none: Alive, Draining and Held
	// Personal selects only the leases for which Lease.IsPersonal is true.
	Personal bool
	// Flapping selects the ids that flap at Now (cluster time), or those that do not.
	// Nil selects both.
	Flapping *bool
	Now      uint64
	After    string // only ids greater than this one
	Limit    int    // most leases of a page; the caller bounds it
}

// Page is a part of the result of a Query, sorted by id. If More is true, further leases
// may match: repeat the query with After set to Next. A page may be short or even empty, because
// the work for one page is bounded. In a list of the present, Next has the query's prefix, service
// and owner, and is personal if the query is.
type Page struct {
	Leases []lease.Lease
	More   bool
	Next   string
}

// candidatesMax is how many leases are checked for one page.
const candidatesMax = 20_000

// List runs a query. It reads only the smallest of the sets that the query's conditions name.
func (r *Reader) List(q Query) Page {
	set, ok := q.smallestSet(r.leases)
	if !ok {
		return Page{}
	}

	l := listing{reader: r, query: &q, budget: candidatesMax}
	l.addLease = l.addCopy
	l.visitSet(set)
	return l.page
}

// pageStart returns the id at which a page begins, or with beyond the id after which it begins.
func (q *Query) pageStart() (id string, beyond bool) {
	if q.After < q.Prefix {
		return q.Prefix, false
	}
	return q.After, true
}

// smallestSet returns the smallest of the sets that the query's conditions name.
// ok is false if that set is empty, so that nothing can match.
func (q *Query) smallestSet(leases *lease.Reader) (best lease.Set, ok bool) {
	best = leases.SetOf(lease.ByNamespace, q.NS, "", "")
	least := leases.Count(best)
	consider := func(kind lease.Attribute, key, value string) {
		set := leases.SetOf(kind, q.NS, key, value)
		if n := leases.Count(set); n < least {
			best, least = set, n
		}
	}

	if q.Service != "" {
		consider(lease.ByService, q.Service, "")
	}
	if q.Owner != "" {
		consider(lease.ByOwner, q.Owner, "")
	}
	if q.Parent != "" {
		consider(lease.ByParent, q.Parent, "")
	}
	if len(q.States) > 0 && !slices.Contains(q.States, lease.Alive) {
		consider(lease.ByUnready, "", "")
	}
	for _, tag := range q.Tags {
		consider(lease.ByTag, tag, "")
	}
	for _, p := range q.Meta {
		consider(lease.ByMeta, p.Key, p.Value)
	}
	return best, least > 0
}

// listing is an unfinished page.
type listing struct {
	reader   *Reader
	query    *Query
	page     Page
	count    int               // leases on the page
	budget   int               // leases that may still be checked
	last     string            // id that was checked last
	listed   string            // id that was put on the page last
	addLease func(slot uint32) // puts a lease on the page
	// changed reports whether to leave out a lease, because it has changed since the revision
	// of the page. Nil leaves out none.
	changed func(ns, id string) bool
}

// visitSet visits the leases of a set, beginning at the start of the page.
func (l *listing) visitSet(set lease.Set) {
	if wanted := l.query.Flapping; wanted != nil && *wanted && !l.reader.history.AnyFlaps() {
		return // no lease can match, which is the usual result for dashboards
	}

	start, beyond := l.query.pageStart()
	l.reader.leases.Visit(set, start, beyond, l.visitLease)
	if l.page.More && l.page.Next != l.listed {
		l.stopInScope()
	}
}

// stopInScope moves the early end of a page on to the next lease of the query's service and owner.
// The caller may not be allowed to see the id of any other.
func (l *listing) stopInScope() {
	q := l.query
	scope := listing{
		reader: l.reader,
		query:  &Query{NS: q.NS, Service: q.Service, Owner: q.Owner, Personal: q.Personal},
	}
	set, _ := scope.query.smallestSet(l.reader.leases)

	l.page.More = false
	l.page.Next = ""
	l.budget = 1
	l.reader.leases.Visit(set, l.last, true, func(slot uint32, id string) bool {
		if !scope.matches(slot) {
			return strings.HasPrefix(id, l.query.Prefix)
		}
		if l.visitLease(slot, id) {
			l.stopEarly()
		}
		return false
	})
}

// visitLease checks one lease, lists it if it matches, and reports whether to continue.
func (l *listing) visitLease(slot uint32, id string) bool {
	if !strings.HasPrefix(id, l.query.Prefix) {
		return false // ids come in order: no other will have it
	}
	if l.budget == 0 {
		l.stopEarly()
		return false
	}

	l.budget--
	if l.matches(slot) {
		if !l.countLease(id) {
			return false
		}
		l.addLease(slot)
	}
	l.last = id
	return true
}

// stopEarly ends the page although more leases may match.
func (l *listing) stopEarly() {
	l.page.More = true
	l.page.Next = l.last
}

// countLease counts one more lease on the page. If the page is full, it ends the page and returns
// false. The next page then begins after the last listed id: the caller may not be allowed to see
// the ids that were checked since.
func (l *listing) countLease(id string) bool {
	if l.count >= l.query.Limit {
		l.page.More = true
		l.page.Next = cmp.Or(l.listed, l.last)
		return false
	}

	l.count++
	l.listed = id
	return true
}

// addCopy puts a copy of a lease on the page.
func (l *listing) addCopy(slot uint32) {
	l.page.Leases = append(l.page.Leases, l.reader.leases.Copy(slot))
}

// matches reports whether a live lease meets the conditions of the query, except for Prefix and After.
func (l *listing) matches(slot uint32) bool {
	q := l.query
	live := l.reader.leases.At(slot)
	g := l.reader.leases.Group(live.Group)
	if g.NS() != q.NS || q.Service != "" && g.Service != q.Service {
		return false
	}
	if q.Personal && !live.IsPersonal() {
		return false
	}
	if len(q.States) > 0 && !slices.Contains(q.States, live.State) {
		return false
	}

	if q.Owner != "" && !live.Packed.Details().Has(lease.ByOwner, q.Owner, "") {
		return false
	}
	if q.Parent != "" && !live.Packed.Details().Has(lease.ByParent, q.Parent, "") {
		return false
	}
	for _, tag := range q.Tags {
		if !live.Packed.Details().Has(lease.ByTag, tag, "") {
			return false
		}
	}
	for _, p := range q.Meta {
		if !live.Packed.Details().Has(lease.ByMeta, p.Key, p.Value) {
			return false
		}
	}

	id := live.ID()
	if q.Flapping != nil && l.reader.history.Flapping(q.NS, id, q.Now) != *q.Flapping {
		return false
	}
	return l.changed == nil || !l.changed(q.NS, id)
}
