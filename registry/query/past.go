package query

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// changedMax is how many of the leases that changed since the revision one page of ListAt
// looks at.
const changedMax = 2000

// ListAt runs a query as of a revision. kept is false if an event after that revision
// is no longer kept. In the leases Seq, Renewals, Missed, RenewedAt and Slot are zero,
// since their past values are not known. Query.Flapping is ignored. A revision that the
// replica has not reached means the current one.
//
// A lease that changed since the revision is taken from its first event after it, which
// has the lease as it was before. All others are as they are now.
func (r *Reader) ListAt(q Query, revision uint64) (page Page, kept bool) {
	at := NewPageAt(q, revision)
	for {
		if page, done, kept := r.StepAt(at); done || !kept {
			return page, kept
		}
	}
}

// PageAt is an unfinished page of ListAt. A caller that protects the replica with a lock can
// release the lock between two steps.
type PageAt struct {
	query    Query
	filter   *history.BlockFilter
	revision uint64
	read     uint64   // events up to this revision were read
	former   []former // the first ids (by name) that changed since; sorted when all events were read
	horizon  string   // the last id of former if more ids changed, else ""
}

// NewPageAt begins a page as of a revision.
func NewPageAt(q Query, revision uint64) *PageAt {
	q.Flapping = nil
	filter := history.NewBlockFilter(history.Interest{NS: q.NS, Service: q.Service, Prefix: q.Prefix, Tags: q.Tags})
	filter.RequireIfSet(lease.ByOwner, q.Owner)
	filter.RequireIfSet(lease.ByParent, q.Parent)
	return &PageAt{query: q, filter: filter, revision: revision, read: revision}
}

// StepAt reads some of the events after the revision. When it has read the last one, it
// returns the page and done. kept is false if an event that it needs is no longer kept.
func (r *Reader) StepAt(at *PageAt) (page Page, done, kept bool) {
	p := new(past)
	p.addLease = p.addCopy
	p.addFormer = func(l *lease.Lease) { p.page.Leases = append(p.page.Leases, *l) }
	return r.stepAt(at, p)
}

// StepRowsAt is StepAt for [Reader.Rows]. A lease that is still alive has its current seq and
// timing; one that has ended since looks as if it was never renewed.
func (r *Reader) StepRowsAt(at *PageAt, mono time.Duration, rows []Row) (_ []Row, page Page, done, kept bool) {
	now := r.expiry.Read(mono)
	cluster := r.expiry.ClusterNow(mono)

	p := new(past)
	p.addLease = func(slot uint32) {
		rows = append(rows, Row{})
		row := &rows[len(rows)-1]
		r.fillRow(row, slot)
		row.RemainingMS = r.expiry.RemainingAt(slot, now)
		row.Flapping = r.history.Flapping(row.NS, row.ID(), cluster)
	}
	p.addFormer = func(l *lease.Lease) {
		if slot, alive := r.leases.FindEpoch(l.Epoch); alive {
			p.addLease(slot)
		} else {
			rows = append(rows, Row{NS: l.NS, Epoch: l.Epoch, GrantedAt: l.GrantedAt, RenewedAt: l.GrantedAt})
		}
		row := &rows[len(rows)-1]
		row.packed = lease.Pack(l.ID, lease.Origin{}, &l.Spec)
		row.Service = l.Spec.Service
		row.Port = l.Spec.Port
		row.State = l.State
		row.Resumes = l.Resumes
		row.HeldReason = l.HeldReason
		row.TTL = l.TTL
		row.Revision = l.Revision
	}

	page, done, kept = r.stepAt(at, p)
	return rows, page, done, kept
}

// stepAt is StepAt for a page whose addLease and addFormer are set.
func (r *Reader) stepAt(at *PageAt, p *past) (page Page, done, kept bool) {
	revision := r.history.EffectiveRevision(at.revision)
	if dropped, _ := r.history.Dropped(); revision < dropped {
		return Page{}, false, false
	}

	read, done := r.history.VisitFirstChanges(at.filter, revision, at.read, at.collectFormer)
	if !done {
		at.read = read
		return Page{}, false, true
	}

	at.keepLeast()
	p.reader = r
	p.query = &at.query
	p.budget = candidatesMax
	p.changed = p.hasChanged
	p.since = revision
	p.former = at.former
	p.horizon = at.horizon

	if set, ok := at.query.smallestSet(r.leases); ok {
		start, beyond := at.query.pageStart()
		r.leases.Visit(set, start, beyond, p.visitLease)
	}
	p.listOtherFormer()
	return p.page, true, true
}

// past is the last step of a PageAt. It merges the leases that changed since the revision
// with those that did not; both are sorted by id.
type past struct {
	listing
	since   uint64   // the revision of the page
	former  []former // leases that changed since and are not listed yet
	horizon string   // see PageAt

	addFormer func(*lease.Lease) // puts a lease on the page as it was before it changed
}

// former is an id that has events after the revision, with the revision of the first one.
// A revision finds the event also if another replica was installed between two steps.
type former struct {
	id       string
	revision uint64
}

// hasChanged reports whether an id has an event after the revision.
func (p *past) hasChanged(ns, id string) bool {
	return p.reader.history.ChangedSince(ns, id, p.since)
}

// collectFormer collects the first ids (by name) that the page may have to list as they were before
// their events. revision is that of the first event.
func (at *PageAt) collectFormer(ns, id string, revision uint64) {
	if at.query.mayInclude(ns, id) && (at.horizon == "" || id < at.horizon) {
		at.former = append(at.former, former{id, revision})
	}
	if len(at.former) == 2*changedMax {
		at.keepLeast()
	}
}

// mayInclude reports whether an id may be on the requested page.
func (q *Query) mayInclude(ns, id string) bool {
	return ns == q.NS && id > q.After && strings.HasPrefix(id, q.Prefix)
}

// keepLeast sorts the collected ids and keeps the first changedMax of them.
func (at *PageAt) keepLeast() {
	slices.SortFunc(at.former, func(a, b former) int { return cmp.Compare(a.id, b.id) })
	if len(at.former) > changedMax {
		at.former = at.former[:changedMax]
		at.horizon = at.former[changedMax-1].id
	}
}

// visitLease lists the former leases up to an id, and then the current lease of that id.
func (p *past) visitLease(slot uint32, id string) bool {
	return p.listFormerUpTo(id) && p.listing.visitLease(slot, id)
}

// listFormerUpTo lists the former leases up to an id, and reports whether to continue.
func (p *past) listFormerUpTo(id string) bool {
	for len(p.former) > 0 && p.former[0].id <= id {
		if !p.listNextFormer() {
			return false
		}
	}
	if p.horizon != "" && len(p.former) == 0 {
		p.stopEarly()
		return false
	}
	return true
}

// listNextFormer lists the first of the former leases, and reports whether to continue.
func (p *past) listNextFormer() bool {
	f := p.former[0]
	p.former = p.former[1:]

	ev := p.reader.history.EventAt(f.revision)
	if p.query.matches(ev.Before) {
		if !p.countLease(f.id) {
			return false
		}
		p.addFormer(ev.Before)
	}
	p.last = f.id
	return true
}

// listOtherFormer lists the former leases whose ids come after the last current lease.
func (p *past) listOtherFormer() {
	for !p.page.More && len(p.former) > 0 && p.listNextFormer() {
	}
	if !p.page.More && p.horizon != "" {
		p.stopEarly()
	}

	for i := range p.page.Leases {
		l := &p.page.Leases[i]
		l.Seq = 0
		l.Renewals = 0
		l.Missed = 0
		l.RenewedAt = 0
		l.Slot = 0
	}
}

// matches reports whether a lease meets the conditions of the query, except those for ids.
func (q *Query) matches(l *lease.Lease) bool {
	if q.Service != "" && l.Spec.Service != q.Service {
		return false
	}
	if q.Personal && !l.IsPersonal() {
		return false
	}
	if q.Owner != "" && l.Spec.Owner != q.Owner {
		return false
	}
	if q.Parent != "" && l.Spec.Parent.ID != q.Parent {
		return false
	}
	if len(q.States) > 0 && !slices.Contains(q.States, l.State) {
		return false
	}

	hasTag := func(tag string) bool { return slices.Contains(l.Spec.Tags, tag) }
	hasPair := func(pair lease.Pair) bool { return slices.Contains(l.Spec.Meta, pair) }
	return every(q.Tags, hasTag) && every(q.Meta, hasPair)
}

func every[T any](list []T, is func(T) bool) bool {
	return !slices.ContainsFunc(list, func(v T) bool { return !is(v) })
}
