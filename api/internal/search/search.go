// Package search finds ids, services, owners, addresses, tags, mailboxes and locks by a part of
// their names. It scans the replica, because an index would make every registration slower.
package search

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/people"
	"github.com/rollcall/rollcall/api/internal/scan"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/top"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/query"
)

// Caller says what the sender of a request may see.
type Caller interface {
	CoversNamespace(ns string) bool
	MayCountMail(ns, id string) bool
}

// Query is a search.
type Query struct {
	Text       string // trimmed, and not empty
	NS         string
	Everywhere bool // also in the other namespaces that Caller covers
	Caller     Caller
	Limit      int
}

// kind is a value of wire.Match.Kind. Kinds of which there are few come first, so that thousands
// of leases cannot push them off the page.
type kind uint8

const (
	service kind = iota
	lock
	id
	mailbox
	address
	owner
	tag
)

var kindNames = [...]string{"service", "lock", "id", "mailbox", "address", "owner", "tag"}

// hit is a match with its place in the results.
type hit struct {
	rank     uint32
	kind     kind
	grade    grade
	text     string
	lockName string      // of a lock
	lease    query.Brief // only NS for a service, lock or mailbox
}

// rankOf packs what is compared before the text, the most important first.
func rankOf(g grade, k kind, elsewhere, ended bool) uint32 {
	bit := func(set bool) uint32 {
		if set {
			return 1
		}
		return 0
	}
	class := uint32(max(g, exact))<<1 | bit(elsewhere)
	if g <= exact { // the one id of that name comes first, even if it has ended
		return class<<16 | bit(k != id)<<12 | bit(k >= address)<<11 | bit(ended)<<8 | uint32(k)<<4 | uint32(g)
	}
	return class<<16 | bit(ended)<<8 | uint32(k)<<4
}

func compareHits(a, b *hit) int {
	if a.rank != b.rank {
		return cmp.Compare(a.rank, b.rank)
	}
	if a.text != b.text {
		return scan.CompareNatural(a.text, b.text)
	}
	return cmp.Or(cmp.Compare(b.lease.EndedAt, a.lease.EndedAt), scan.CompareNatural(a.lease.ID, b.lease.ID), strings.Compare(a.lease.NS, b.lease.NS))
}

// finder is a running search.
type finder struct {
	*Query
	words    needle
	name     needle // for ids and owners: a plus that was not escaped in the URL arrives as a space
	endpoint endpoint

	top         *top.List[hit]
	total       int
	services    map[core.Identity]bool // those that matched
	lastService core.Identity          // that was graded
	spec        lease.Spec             // memory to reuse
}

// Find returns the best matches. A lease is listed once, for its best match.
func Find(s *scan.Scan, q *Query) wire.Matches {
	f := &finder{
		Query: q, words: newNeedle(q.Text), name: newNeedle(strings.ReplaceAll(q.Text, " ", "+")), endpoint: parseEndpoint(q.Text),
		top: top.New(0, q.Limit, compareHits), services: make(map[core.Identity]bool),
	}
	selected := query.Selection{NS: q.NS}
	if q.Everywhere {
		selected.NS = ""
	}
	s.EachID(&query.IDScan{Selection: selected, WantsEnd: f.wantsEnd}, f.visitLease)
	f.findLocks(s, selected.NS)
	f.findMailboxes(s)

	found := wire.Matches{Matches: []wire.Match{}, Total: f.total}
	for _, h := range f.top.Page() {
		m := f.render(&h)
		if !slices.ContainsFunc(found.Matches, func(o wire.Match) bool { return o == m || m.ID != "" && o.ID == m.ID && o.NS == m.NS }) {
			found.Matches = append(found.Matches, m) // a scan may see an id twice
		}
	}
	return found
}

func (f *finder) covers(ns string) bool {
	return ns == f.NS || f.Everywhere && f.Caller.CoversNamespace(ns)
}

func (f *finder) add(g grade, k kind, text string, b *query.Brief) {
	if g != none {
		f.addHit(hit{kind: k, grade: g, text: text, lease: *b})
	}
}

func (f *finder) addHit(h hit) {
	h.rank = rankOf(h.grade, h.kind, h.lease.NS != f.NS, h.lease.State >= lease.Left)
	f.total++
	f.top.Add(h)
}

func (f *finder) visitLease(b *query.Brief) {
	if !f.covers(b.NS) {
		return
	}
	f.visitService(core.Identity{NS: b.NS, ID: b.Service})
	g, k, text := f.gradeLease(b)
	f.add(g, k, text, b)
}

// wantsEnd reports whether an ended lease matches. Its service counts in any case.
func (f *finder) wantsEnd(b *query.Brief) bool {
	if !f.covers(b.NS) {
		return false
	}
	f.visitService(core.Identity{NS: b.NS, ID: b.Service})
	g, _, _ := f.gradeLease(b)
	return g != none
}

// gradeLease returns the best match of a lease.
func (f *finder) gradeLease(b *query.Brief) (best grade, k kind, text string) {
	best, k, text = f.name.grade(b.ID), id, b.ID
	consider := func(g grade, other kind, value string) {
		if max(g, exact) < max(best, exact) {
			best, k, text = g, other, value
		}
	}
	b.Spec(&f.spec)
	if best != identical && people.IsFlag(&f.spec) && !people.IsFlagTag(f.Text) { // each burst of typing leaves one behind
		return none, k, text
	}

	if machine := catalog.MachineName(b.ID); machine != "" {
		consider(max(f.name.grade(machine), exact), id, b.ID)
	}
	if g := f.words.grade(f.spec.MetaValue(lockname.MetaKey)); g != none && status.LockNameIn(b.ID, &f.spec) != "" {
		consider(max(g, prefix), id, b.ID) // the lock itself is the exact match
	}

	consider(min(f.words.grade(f.spec.Address), f.endpoint.grade(f.spec.Address, b.Port)), address, f.spec.Address)
	consider(f.name.grade(f.spec.Owner), owner, f.spec.Owner)
	if f.words.text != f.name.text { // an owner may have real spaces
		consider(f.words.grade(f.spec.Owner), owner, f.spec.Owner)
	}
	for _, t := range f.spec.Tags {
		consider(f.words.grade(t), tag, t)
	}
	return best, k, text
}

func (f *finder) visitService(name core.Identity) {
	if name == f.lastService {
		return
	}
	f.lastService = name
	if g := f.words.grade(name.ID); g != none && !f.services[name] {
		f.services[name] = true
		f.add(g, service, name.ID, &query.Brief{NS: name.NS})
	}
}

// findLocks searches the locks of a namespace, or with "" those of all.
func (f *finder) findLocks(s *scan.Scan, ns string) {
	type namedLock struct {
		core.Identity
		name string
	}

	var keys []core.Identity
	after := core.Identity{NS: ns}
	scan.Each(s, func(r *registry.Replica, _ time.Duration, found []namedLock) ([]namedLock, bool) {
		if keys = r.Locks().ScanNames(after, keys[:0]); len(keys) == 0 {
			return found, false
		}
		for _, key := range keys {
			found = append(found, namedLock{key, status.LockName(r, key.NS, key.ID)})
		}
		after = keys[len(keys)-1]
		return found, ns == "" || after.NS == ns
	}, func(l *namedLock) {
		if g := min(f.name.grade(l.ID), f.words.grade(l.name)); g != none && f.covers(l.NS) {
			f.addHit(hit{kind: lock, grade: g, text: l.ID, lockName: l.name, lease: query.Brief{NS: l.NS}})
		}
	})
}

func (f *finder) findMailboxes(s *scan.Scan) {
	position := 0
	scan.Each(s, func(r *registry.Replica, mono time.Duration, found []mail.Count) (_ []mail.Count, more bool) {
		found, position, more = r.Mail().ScanMailboxes(position, r.ClusterNow(mono), found)
		return found, more
	}, func(b *mail.Count) {
		if f.covers(b.NS) && f.Caller.MayCountMail(b.NS, b.ID) {
			f.add(f.name.grade(b.ID), mailbox, b.ID, &query.Brief{NS: b.NS})
		}
	})
}

func (f *finder) render(h *hit) wire.Match {
	m := wire.Match{Kind: kindNames[h.kind], Text: h.text, Exact: h.grade <= exact, NS: h.lease.NS, LockName: h.lockName}
	if b := &h.lease; b.ID != "" {
		b.Spec(&f.spec)
		m.ID = b.ID
		m.Service = b.Service
		m.State = status.InstanceStateOf(b.Standing).String()
		m.Address = f.spec.Address
		m.Port = int(b.Port)
		m.Pinged = f.spec.Pinged
		m.Machine = catalog.MachineName(b.ID)
		m.LockName = status.LockNameIn(b.ID, &f.spec)
	}
	return m
}
