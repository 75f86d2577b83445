package registry

import (
	"cmp"
	"slices"
	"strings"
	"time"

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

// Page is a part of the answer to a Query, sorted by id. If More is true, further leases
// may match: ask again with After set to Next. A page may be short or even empty, because
// the work for one page is bounded. In a list of the present, Next has the query's prefix, service
// and owner, and is personal if the query is.
type Page struct {
	Leases []lease.Lease
	More   bool
	Next   string
}

// ServiceCount says how many leases of a service there are.
type ServiceCount struct {
	Service               string
	Alive, Draining, Held int
	Revision              uint64 // of the last change
	Owners                int    // distinct owners of the leases
	Tickets               int    // how many of the leases are those of tickets
}

// Services counts the leases of each service of a namespace, by name: of those whose
// names come after one, at most limit. Leases without a service are not counted.
func (s *State) Services(ns, after string, limit int) (list []ServiceCount) {
	s.leases.VisitServices(ns, after, func(number uint32) bool {
		if len(list) >= limit {
			return false
		}
		g := s.leases.Group(number)
		list = append(list, ServiceCount{
			Service: g.Service, Alive: int(g.ByState[lease.Alive]), Draining: int(g.ByState[lease.Draining]),
			Held: int(g.ByState[lease.Held]), Revision: g.Revision, Owners: s.presence.InGroup(number), Tickets: int(g.Tickets),
		})
		return true
	})
	return list
}

// candidatesMax is how many leases are checked for one page.
const candidatesMax = 20_000

// List answers a query. It reads the leases of that attribute of the query which the fewest
// leases have.
func (s *State) List(q Query) Page {
	set, some := q.smallestSet(&s.leases)
	if !some {
		return Page{}
	}
	l := listing{state: s, query: &q, budget: candidatesMax}
	l.addLease = l.addCopy
	l.visitPostings(set)
	return l.page
}

// pageStart returns the id at which a page begins, or with beyond the id after which it begins.
func (q *Query) pageStart() (id string, beyond bool) {
	if q.After < q.Prefix {
		return q.Prefix, false
	}
	return q.After, true
}

// smallestSet returns the set of that attribute of the query which the fewest leases have.
// some is false if no lease has it, so that nothing can match.
func (q *Query) smallestSet(t *lease.Table) (best lease.Set, some bool) {
	best = t.SetOf(lease.ByNamespace, q.NS, "", "")
	least := t.Count(best)
	consider := func(kind lease.Attribute, key, value string) {
		set := t.SetOf(kind, q.NS, key, value)
		if n := t.Count(set); n < least {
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
	state    *State
	query    *Query
	page     Page
	count    int               // leases on the page
	budget   int               // leases that may still be checked
	last     string            // id that was checked last
	listed   string            // id that was put on the page last
	addLease func(slot uint32) // puts a lease on the page
	// changed tells whether to leave out a lease, because it has changed since the revision
	// of the page. Nil leaves out none.
	changed func(ns, id string) bool
}

// visitPostings visits the leases of a set, beginning at the start of the page.
func (l *listing) visitPostings(set lease.Set) {
	if wanted := l.query.Flapping; wanted != nil && *wanted && !l.state.history.AnyFlaps() {
		return // no lease can match, which is the usual answer to dashboards
	}
	start, beyond := l.query.pageStart()
	l.state.leases.Visit(set, start, beyond, l.visitLease)
	if l.page.More && l.page.Next != l.listed {
		l.stopInScope()
	}
}

// stopInScope moves the early end of a page on to the next lease of the query's service and owner.
// The caller may not be allowed to see the id of any other.
func (l *listing) stopInScope() {
	scope := listing{state: l.state, query: &Query{NS: l.query.NS, Service: l.query.Service, Owner: l.query.Owner, Personal: l.query.Personal}}
	set, _ := scope.query.smallestSet(&l.state.leases)
	l.page.More, l.page.Next, l.budget = false, "", 1
	l.state.leases.Visit(set, l.last, true, func(slot uint32, id string) bool {
		if !scope.matches(slot) {
			return strings.HasPrefix(id, l.query.Prefix)
		}
		if l.visitLease(slot, id) {
			l.stopEarly()
		}
		return false
	})
}

// visitLease checks one lease, lists it if it matches, and tells whether to go on.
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
func (l *listing) stopEarly() { l.page.More, l.page.Next = true, l.last }

// countLease counts one more lease on the page. If the page is full, it ends the page and returns
// false. The next page then begins after the last listed id: the caller may not be allowed to see
// the ids that were checked since.
func (l *listing) countLease(id string) bool {
	if l.count >= l.query.Limit {
		l.page.More, l.page.Next = true, cmp.Or(l.listed, l.last)
		return false
	}
	l.count, l.listed = l.count+1, id
	return true
}

// addCopy puts a copy of a lease on the page.
func (l *listing) addCopy(slot uint32) {
	l.page.Leases = append(l.page.Leases, l.state.leases.Copy(slot))
}

func (l *listing) matches(slot uint32) bool {
	q, e := l.query, l.state.leases.At(slot)
	g := l.state.leases.Group(e.Group)
	if g.NS() != q.NS || q.Service != "" && g.Service != q.Service {
		return false
	}
	if q.Personal && !e.IsPersonal() {
		return false
	}
	if len(q.States) > 0 && !slices.Contains(q.States, e.State) {
		return false
	}
	if q.Owner != "" && !e.Packed.Details().Has(lease.ByOwner, q.Owner, "") || q.Parent != "" && !e.Packed.Details().Has(lease.ByParent, q.Parent, "") {
		return false
	}
	for _, tag := range q.Tags {
		if !e.Packed.Details().Has(lease.ByTag, tag, "") {
			return false
		}
	}
	for _, p := range q.Meta {
		if !e.Packed.Details().Has(lease.ByMeta, p.Key, p.Value) {
			return false
		}
	}
	id := e.ID()
	if q.Flapping != nil && l.state.history.Flapping(q.NS, id, q.Now) != *q.Flapping {
		return false
	}
	return l.changed == nil || !l.changed(q.NS, id)
}

// Row is one lease of a list, with the hints of this node. Its id, address, tags and meta
// are still packed, so that a thousand rows can be copied quickly while the replica is
// locked. The packed string is shared with the registry. It never changes, so a row may be
// kept.
type Row struct {
	NS, Service string
	HeldReason  string // with Held
	said        lease.Packed
	Epoch, Seq  uint64
	Renewals    uint64
	Missed      uint64
	Revision    uint64 // of the last change other than a renewal
	GrantedAt   int64  // Unix milliseconds
	RenewedAt   int64  // Unix milliseconds
	RemainingMS int64  // by this node's judge; negative when it is past its TTL
	TTL         uint32 // milliseconds
	Port        uint16
	State       lease.State
	Resumes     lease.State // with Held: its state after a renewal
	Flapping    bool
}

// ID returns the id of the lease.
func (r *Row) ID() string { return r.said.ID() }

// ByTicket is Lease.ByTicket for a row. It unpacks nothing.
func (r *Row) ByTicket() bool { return r.said.ByTicket() }

// Size returns about how many bytes the id, address, tags and meta have together.
func (r *Row) Size() int { return len(r.said) }

// Spec writes what the holder registered to spec, and reuses its slices.
func (r *Row) Spec(spec *lease.Spec) {
	spec.Unpack(r.said.Details())
	spec.Service, spec.Port = r.Service, r.Port
}

// Lease returns the row as a Lease, without Slot.
func (r *Row) Lease() (l lease.Lease) {
	r.CopyTo(&l)
	return l
}

// CopyTo is Lease for many rows: it writes the row to l, and reuses the slices of l.Spec.
func (r *Row) CopyTo(l *lease.Lease) {
	l.NS, l.ID, l.State, l.HeldReason, l.Resumes = r.NS, r.ID(), r.State, r.HeldReason, r.Resumes
	l.Epoch, l.Seq, l.TTL, l.Revision = r.Epoch, r.Seq, r.TTL, r.Revision
	l.GrantedAt, l.RenewedAt, l.Renewals, l.Missed = r.GrantedAt, r.RenewedAt, r.Renewals, r.Missed
	r.Spec(&l.Spec)
}

// Rows is a faster List. It appends the leases of a page to rows instead of adding them to
// the Page. It sets Query.Now to the cluster time at mono.
func (r *Replica) Rows(q Query, mono time.Duration, rows []Row) ([]Row, Page) {
	q.Now = r.ClusterNow(mono)
	set, some := q.smallestSet(&r.leases)
	if !some {
		return rows, Page{}
	}
	now := r.expiry.Read(mono)
	l := listing{state: r.State, query: &q, budget: candidatesMax}
	l.addLease = func(slot uint32) {
		rows = append(rows, Row{})
		row := &rows[len(rows)-1]
		r.fillRow(row, slot)
		row.RemainingMS = r.expiry.RemainingAt(slot, now)
		row.Flapping = r.history.Flapping(row.NS, row.ID(), q.Now)
	}
	l.visitPostings(set)
	return rows, l.page
}

// fillRow fills in a row, except for the hints of this node.
func (s *State) fillRow(row *Row, slot uint32) {
	l := s.leases.At(slot)
	g := s.leases.Group(l.Group)
	row.NS, row.Service, row.said = g.NS(), g.Service, l.Packed
	row.Epoch, row.Seq, row.Renewals, row.Missed, row.Revision = l.Epoch, l.Seq, l.Renewals, l.Missed(), l.Revision
	row.GrantedAt, row.RenewedAt = l.Granted, s.leases.RenewedAt(l)
	row.TTL, row.Port, row.State = l.TTL, l.Port, l.State
	if l.State == lease.Held {
		row.HeldReason, row.Resumes = s.leases.HeldReason(l), l.Resumes()
	}
}
