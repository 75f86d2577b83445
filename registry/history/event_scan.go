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
	if ns != q.NS || at < q.Since || at > q.Until {
		return false
	}
	return q.ID == "" || id == q.ID
}

func (q *EventSelection) selectsService(service string) bool {
	return q.Service == nil || service == *q.Service
}

func (q *EventSelection) selectsType(t EventType) bool {
	if len(q.Types) == 0 {
		return !q.Died && !q.Critical
	}
	return slices.Contains(q.Types, t)
}

func (q *EventSelection) selects(ev *Event) bool {
	switch {
	case !q.selectsPlace(ev.NS, ev.ID, ev.At), !q.selectsService(ev.Service):
		return false
	case q.selectsType(ev.Type):
		return true
	case q.Died && ev.EndRecord != nil && ev.EndRecord.Died():
		return true
	}
	return q.Critical && ev.becameCritical()
}

// becameCritical reports whether the lease is critical after the event, and was not or is a new one.
func (ev *Event) becameCritical() bool {
	isCritical := func(l *lease.Lease) bool { return l != nil && l.Spec.Check.Critical }
	return isCritical(ev.Lease) && (ev.EndRecord != nil || !isCritical(ev.Before))
}

func (q *EventSelection) newFilter() *BlockFilter {
	f := NewBlockFilter(Interest{NS: q.NS})
	f.RequireIfSet(byID, q.ID)
	if q.Service != nil {
		f.Require(lease.ByService, *q.Service)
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
	f.Require(byType, types...)
	return f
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
func (r *Reader) ScanEvents(scan *EventScan) (more bool) {
	if scan.logDone {
		return r.ScanEnds(&scan.ends, scan.visitEnd)
	}
	if scan.ends.Filter == nil {
		scan.ends.Filter = scan.newFilter()
	}

	log := &r.events
	scan.Before = cmp.Or(scan.Before, r.core.Revision+1)
	from := log.indexAfter(scan.Before-1) - 1
	tooOld := -1
	if log.stepsBack == 0 { // the wall times are in order
		from = min(from, log.lastAt(scan.Until))
		tooOld = sort.Search(from+1, func(i int) bool { return log.at(i).record.head().wall >= scan.Since }) - 1
	}

	left := scanStep
	next := log.visitFiltered(scan.ends.Filter, from, tooOld, scanStep, func(i int) bool {
		if ev := log.event(i); scan.selects(&ev) {
			scan.events = append(scan.events, ev)
		}
		left -= decodeWeight
		return left > 0 && len(scan.events) != scan.Limit
	})
	if next+1 < log.count {
		scan.Before = min(scan.Before, log.at(next+1).revision)
	}

	if len(scan.events) == scan.Limit {
		return false
	}
	scan.logDone = next == tooOld
	needsEnds := tooOld < 0 && r.LastDropped() != 0 // dropped events may be in the selected time
	return !scan.logDone || needsEnds
}

func (scan *EventScan) visitEnd(end *End, _ bool) {
	if end.Revision >= scan.Before || !scan.selectsPlace(end.NS, end.ID, end.At) || !scan.selectsService(end.Service) {
		return
	}

	if scan.selectsType(eventTypeOf(end.Cause)) || scan.Died && end.Died() {
		scan.older = append(scan.older, &end.EndRecord)
		if len(scan.older) == 2*scan.Limit {
			scan.trimOlder()
		}
	}
}

// trimOlder sorts the end records, the oldest first, and keeps as many of the newest as fit.
func (scan *EventScan) trimOlder() {
	slices.SortFunc(scan.older, func(a, b *lease.EndRecord) int { return cmp.Compare(a.Revision, b.Revision) })
	excess := max(0, len(scan.older)+len(scan.events)-scan.Limit)
	scan.older = slices.Delete(scan.older, 0, excess)
}

// Events returns the result of a finished scan, the newest first. An event that was made from an
// end record has neither Lease nor Before.
func (scan *EventScan) Events() []Event {
	scan.trimOlder()
	events := scan.events
	for _, end := range slices.Backward(scan.older) {
		events = append(events, eventOf(end))
	}
	return events
}

// EarlierEnds continues EventsOf beyond the event log. It makes events from the end records of the id
// whose own events were dropped. These events have neither Lease nor Before.
func (r *Reader) EarlierEnds(ns, id string, before uint64, limit int) (events []Event) {
	newest := r.events.dropped.revision
	if before > 0 {
		newest = min(newest, before-1)
	}

	for i := range r.ends.lists {
		full := len(events) + limit
		end := r.ends.lists[i].newest[core.Identity{NS: ns, ID: id}]
		for ; end != nil && len(events) < full; end = r.ends.before(end) {
			if end.Revision <= newest {
				events = append(events, eventOf(&end.EndRecord))
			}
		}
	}

	slices.SortFunc(events, func(a, b Event) int { return cmp.Compare(b.Revision, a.Revision) })
	return events[:min(len(events), max(0, limit))]
}

// eventOf makes an event from an end record.
func eventOf(end *lease.EndRecord) Event {
	ev := Event{
		Revision:  end.Revision,
		Type:      eventTypeOf(end.Cause),
		NS:        end.NS,
		ID:        end.ID,
		Service:   end.Service,
		Epoch:     end.Epoch,
		At:        end.At,
		EndRecord: end,
	}
	if end.Cause == lease.CauseReplaced {
		ev.Epoch = end.Revision // of the lease that took over
	}
	return ev
}
