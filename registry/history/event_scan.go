package history

import (
	"cmp"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// decodeWeight is the cost of decoding an event, in events whose head is read.
const decodeWeight = 8

// LastDropped returns the time of the newest event that is no longer kept, in Unix milliseconds.
// It is 0 if all events are kept.
func (r *Reader) LastDropped() int64 {
	if r.events.dropped.revision <= r.core.First {
		return 0
	}
	return r.events.dropped.wall
}

// EventSelection selects events. All its conditions must be true.
type EventSelection struct {
	NS           string
	ID           string  // "" for any
	Service      *string // nil for any
	Since, Until int64   // Unix milliseconds, both included

	// An event needs one of these three, unless all are zero.
	Types    []EventType
	Died     bool // a lease died
	Critical bool // a lease became critical
}

func (q *EventSelection) selectsPlace(ns, id string, at int64) bool {
	return ns == q.NS && q.Since <= at && at <= q.Until && (q.ID == "" || id == q.ID)
}

func (q *EventSelection) selectsService(service string) bool {
	return q.Service == nil || service == *q.Service
}

func (q *EventSelection) selectsType(t EventType) bool {
	return slices.Contains(q.Types, t) || len(q.Types) == 0 && !q.Died && !q.Critical
}

func (q *EventSelection) selects(e *Event) bool {
	critical := func(l *lease.Lease) bool { return l != nil && l.Spec.Check.Critical }
	return q.selectsPlace(e.NS, e.ID, e.At) && q.selectsService(e.Service) &&
		(q.selectsType(e.Type) || q.Died && e.EndRecord != nil && e.EndRecord.Died() ||
			q.Critical && critical(e.Lease) && (e.EndRecord != nil || !critical(e.Before)))
}

func (q *EventSelection) newFilter() *BlockFilter {
	sv := NewBlockFilter(Interest{NS: q.NS})
	sv.RequireIfSet(byID, q.ID)
	if q.Service != nil {
		sv.Require(lease.ByService, *q.Service)
	}
	var types []string
	for _, t := range q.Types {
		types = append(types, t.String())
	}
	if q.Died {
		types = append(types, typeDied)
	}
	if q.Critical {
		types = append(types, typeCritical)
	}
	sv.Require(byType, types...)
	return sv
}

// EventScan is an unfinished search for the newest selected events before a revision. Beyond the
// oldest kept event it continues with the kept end records.
type EventScan struct {
	EventSelection
	Before uint64 // only events before this revision; 0 for all. The scan lowers it.
	Limit  int

	events  []Event
	logDone bool
	ends    EndScan
	older   []*lease.EndRecord // the newest selected end records before the log, and perhaps more
}

// ScanEvents does one step of a scan, and reports whether another step follows.
func (r *Reader) ScanEvents(sc *EventScan) (more bool) {
	if sc.logDone {
		return r.ScanEnds(&sc.ends, sc.visitEnd)
	}
	if sc.ends.Filter == nil {
		sc.ends.Filter = sc.newFilter()
	}
	g := &r.events
	sc.Before = cmp.Or(sc.Before, r.core.Revision+1)
	from, tooOld := g.indexAfter(sc.Before-1)-1, -1
	if g.stepsBack == 0 {
		from = min(from, g.lastAt(sc.Until))
		tooOld = sort.Search(from+1, func(i int) bool { return g.at(i).record.head().wall >= sc.Since }) - 1
	}
	left := scanStep
	next := g.visitFiltered(sc.ends.Filter, from, tooOld, scanStep, func(i int) bool {
		if ev := g.event(i); sc.selects(&ev) {
			sc.events = append(sc.events, ev)
		}
		left -= decodeWeight
		return left > 0 && len(sc.events) != sc.Limit
	})
	if next+1 < g.count {
		sc.Before = min(sc.Before, g.at(next+1).revision)
	}
	if len(sc.events) == sc.Limit {
		return false
	}
	sc.logDone = next == tooOld
	return !sc.logDone || tooOld < 0 && r.LastDropped() != 0
}

func (sc *EventScan) visitEnd(c *End, _ bool) {
	if c.Revision >= sc.Before || !sc.selectsPlace(c.NS, c.ID, c.At) || !sc.selectsService(c.Service) {
		return
	}
	if sc.selectsType(eventTypeOf(c.Cause)) || sc.Died && c.Died() {
		if sc.older = append(sc.older, &c.EndRecord); len(sc.older) == 2*sc.Limit {
			sc.trimOlder()
		}
	}
}

// trimOlder sorts the end records, the oldest first, and keeps as many of the newest as fit.
func (sc *EventScan) trimOlder() {
	slices.SortFunc(sc.older, func(a, b *lease.EndRecord) int { return cmp.Compare(a.Revision, b.Revision) })
	sc.older = slices.Delete(sc.older, 0, max(0, len(sc.older)+len(sc.events)-sc.Limit))
}

// Events returns the result of a finished scan, the newest first. An event that was made from an
// end record has neither Lease nor Before.
func (sc *EventScan) Events() []Event {
	sc.trimOlder()
	events := sc.events
	for _, c := range slices.Backward(sc.older) {
		events = append(events, eventOf(c))
	}
	return events
}

// EarlierEnds continues the History of an id with events that are made from its end records, as far as
// their own events were dropped. They have neither Lease nor Before.
func (r *Reader) EarlierEnds(ns, id string, before uint64, limit int) (events []Event) {
	k, newest := r.ends, r.events.dropped.revision
	if before > 0 {
		newest = min(newest, before-1)
	}
	for i := range k.lists {
		full := len(events) + limit
		for c := k.lists[i].newest[core.Identity{NS: ns, ID: id}]; c != nil && len(events) < full; c = k.before(c) {
			if c.Revision <= newest {
				events = append(events, eventOf(&c.EndRecord))
			}
		}
	}
	slices.SortFunc(events, func(a, b Event) int { return cmp.Compare(b.Revision, a.Revision) })
	return events[:min(len(events), max(0, limit))]
}

func eventOf(c *lease.EndRecord) Event {
	e := Event{Revision: c.Revision, Type: eventTypeOf(c.Cause), NS: c.NS, ID: c.ID, Service: c.Service, Epoch: c.Epoch, At: c.At, EndRecord: c}
	if c.Cause == lease.CauseReplaced {
		e.Epoch = c.Revision // of the lease that took over
	}
	return e
}
