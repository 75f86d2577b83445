package registry

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Query selects live leases. All its conditions must be true.
type Query struct {
	NS      string
	Service string // "" for any
	Prefix  string // of the id
	Owner   string // "" for any
	Parent  string // id of the parent; "" for any
	Tags    []string
	Meta    []Pair
	States  []LeaseState // none: Alive, Draining and Held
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
// and owner.
type Page struct {
	Leases []Lease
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

// candidatesMax is how many leases are checked for one page.
const candidatesMax = 20_000

// List answers a query. It reads the leases of that attribute of the query which the fewest
// leases have.
func (s *State) List(q Query) Page {
	hash, some := s.postings.smallestSet(&q)
	if !some {
		return Page{}
	}
	l := listing{state: s, query: &q, budget: candidatesMax}
	l.addLease = l.addCopy
	l.visitPostings(hash)
	return l.page
}

// pageStart returns the id at which a page begins, or with beyond the id after which it begins.
func (q *Query) pageStart() (id string, beyond bool) {
	if q.After < q.Prefix {
		return q.Prefix, false
	}
	return q.After, true
}

// smallestSet returns the hash of that attribute of the query which the fewest leases have.
// some is false if no lease has it, so that nothing can match.
func (x *index) smallestSet(q *Query) (best uint32, some bool) {
	best = x.hash(byNamespace, q.NS, "", "")
	least := x.counts[best]
	consider := func(h uint32) {
		if n := x.counts[h]; n < least {
			best, least = h, n
		}
	}
	if q.Service != "" {
		consider(x.hash(byService, q.NS, q.Service, ""))
	}
	if q.Owner != "" {
		consider(x.hash(byOwner, q.NS, q.Owner, ""))
	}
	if q.Parent != "" {
		consider(x.hash(byParent, q.NS, q.Parent, ""))
	}
	if len(q.States) > 0 && !slices.Contains(q.States, Alive) {
		consider(x.hash(byUnready, q.NS, "", ""))
	}
	for _, tag := range q.Tags {
		consider(x.hash(byTag, q.NS, tag, ""))
	}
	for _, p := range q.Meta {
		consider(x.hash(byMeta, q.NS, p.Key, p.Value))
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

// visitPostings visits the leases with that hash, beginning at the start of the page.
func (l *listing) visitPostings(hash uint32) {
	if wanted := l.query.Flapping; wanted != nil && *wanted && l.state.events.flaps == 0 {
		return // no lease can match, which is the usual answer to dashboards
	}
	start, beyond := l.query.pageStart()
	l.state.postings.visitFrom(hash, start, beyond, l.visitLease)
	if l.page.More && l.page.Next != l.listed {
		l.stopInScope()
	}
}

// stopInScope moves the early end of a page on to the next lease of the query's service and owner.
// The caller may not be allowed to see the id of any other.
func (l *listing) stopInScope() {
	scope := listing{state: l.state, query: &Query{NS: l.query.NS, Service: l.query.Service, Owner: l.query.Owner}}
	hash, _ := l.state.postings.smallestSet(scope.query)
	l.page.More, l.page.Next, l.budget = false, "", 1
	l.state.postings.visitFrom(hash, l.last, true, func(slot uint32, id string) bool {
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
	l.page.Leases = append(l.page.Leases, l.state.leaseCopy(slot))
}

func (l *listing) matches(slot uint32) bool {
	q, e := l.query, l.state.leases.at(slot)
	g := l.state.groups.at(e.group)
	if g.ns.name != q.NS || q.Service != "" && g.service != q.Service {
		return false
	}
	if len(q.States) > 0 && !slices.Contains(q.States, e.state) {
		return false
	}
	if q.Owner != "" && !e.packed.details().has(byOwner, q.Owner, "") || q.Parent != "" && !e.packed.details().has(byParent, q.Parent, "") {
		return false
	}
	for _, tag := range q.Tags {
		if !e.packed.details().has(byTag, tag, "") {
			return false
		}
	}
	for _, p := range q.Meta {
		if !e.packed.details().has(byMeta, p.Key, p.Value) {
			return false
		}
	}
	id := e.packed.id()
	if q.Flapping != nil && l.state.Flapping(q.NS, id, q.Now) != *q.Flapping {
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
	said        packed
	Epoch, Seq  uint64
	Renewals    uint64
	Missed      uint64
	Revision    uint64 // of the last change other than a renewal
	GrantedAt   int64  // Unix milliseconds
	RenewedAt   int64  // Unix milliseconds
	RemainingMS int64  // by this node's judge; negative when it is past its TTL
	TTL         uint32 // milliseconds
	Port        uint16
	State       LeaseState
	Resumes     LeaseState // with Held: its state after a renewal
	Flapping    bool
}

// ID returns the id of the lease.
func (r *Row) ID() string { return r.said.id() }

// Size returns about how many bytes the id, address, tags and meta have together.
func (r *Row) Size() int { return len(r.said) }

// Spec writes what the holder registered to spec, and reuses its slices.
func (r *Row) Spec(spec *Spec) {
	r.said.unpack(spec)
	spec.Service, spec.Port = r.Service, r.Port
}

// Lease returns the row as a Lease, without Slot.
func (r *Row) Lease() (l Lease) {
	r.CopyTo(&l)
	return l
}

// CopyTo is Lease for many rows: it writes the row to l, and reuses the slices of l.Spec.
func (r *Row) CopyTo(l *Lease) {
	l.NS, l.ID, l.State, l.HeldReason, l.Resumes = r.NS, r.ID(), r.State, r.HeldReason, r.Resumes
	l.Epoch, l.Seq, l.TTL, l.Revision = r.Epoch, r.Seq, r.TTL, r.Revision
	l.GrantedAt, l.RenewedAt, l.Renewals, l.Missed = r.GrantedAt, r.RenewedAt, r.Renewals, r.Missed
	r.Spec(&l.Spec)
}

// Rows is a faster List. It appends the leases of a page to rows instead of adding them to
// the Page. It sets Query.Now to the cluster time at mono.
func (r *Replica) Rows(q Query, mono time.Duration, rows []Row) ([]Row, Page) {
	q.Now = r.ClusterNow(mono)
	hash, some := r.postings.smallestSet(&q)
	if !some {
		return rows, Page{}
	}
	now := r.deadlines.read(mono)
	l := listing{state: r.State, query: &q, budget: candidatesMax}
	l.addLease = func(slot uint32) {
		rows = append(rows, Row{})
		row := &rows[len(rows)-1]
		r.fillRow(row, slot)
		row.RemainingMS = r.deadlines.remainingFrom(slot, now)
		row.Flapping = r.Flapping(row.NS, row.ID(), q.Now)
	}
	l.visitPostings(hash)
	return rows, l.page
}

// fillRow fills in a row, except for the hints of this node.
func (s *State) fillRow(row *Row, slot uint32) {
	l := s.leases.at(slot)
	g := s.groups.at(l.group)
	row.NS, row.Service, row.said = g.ns.name, g.service, l.packed
	row.Epoch, row.Seq, row.Renewals, row.Missed, row.Revision = l.epoch, l.seq, l.renewals, l.missed(), l.revision
	row.GrantedAt, row.RenewedAt = l.granted, s.renewedAt(l)
	row.TTL, row.Port, row.State = l.ttl, l.port, l.state
	if l.state == Held {
		row.HeldReason, row.Resumes = s.heldReason(l), l.resumes()
	}
}
