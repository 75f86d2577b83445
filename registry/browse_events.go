package registry

import (
	"cmp"
	"slices"
)

// decodeWeight is the cost of decoding an event, in events whose head is read.
const decodeWeight = 8

// LastDropped returns the time of the newest event that is no longer kept, in Unix milliseconds.
// It is 0 if all events are kept.
func (s *State) LastDropped() int64 {
	if s.events.dropped.revision <= s.first {
		return 0
	}
	return s.events.dropped.wall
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

// mightSelect rules out a record without decoding it. Only for Critical does it let through some
// that are not selected.
func (q *EventSelection) mightSelect(record eventRecord, h *eventHead) bool {
	if !q.selectsPlace(h.ns, h.id, h.wall) {
		return false
	}
	ends := h.kind.cause() != 0 && h.kind != EventReplaced
	wanted := q.selectsType(h.kind) || q.Died && ends && (h.kind != EventLeft || h.failed)
	if !wanted && (!q.Critical || ends) {
		return false
	}
	if wanted && q.Service == nil {
		return true
	}
	service, critical := record.peekSpec()
	return q.selectsService(service) && (wanted || critical)
}

func (q *EventSelection) selects(e *Event) bool {
	critical := func(l *Lease) bool { return l != nil && l.Spec.Check.Critical }
	return q.selectsType(e.Type) || q.Died && e.Certificate != nil && e.Certificate.Died() ||
		q.Critical && critical(e.Lease) && (e.Certificate != nil || !critical(e.Before))
}

// peekSpec reads the first Spec of a record, which is that of Lease, or else of Before. It does not
// allocate.
func (e eventRecord) peekSpec() (service string, critical bool) {
	c := cutter(e)
	_, _, _, _ = c.uvarint(), c.varint(), c.string(), c.string() // the head up to the type
	carried := c[1]
	if c = c[2:]; carried&eventPresence != 0 {
		presence := c[0]
		if c = c[1:]; presence&presenceLast != 0 {
			c.varint()
		}
	}
	service, _ = c.string(), c.string()
	if port := c.uvarint(); port < specTies {
		return service, false
	}
	for _, stringsPerItem := range [...]uint64{1, 2} { // tags and meta
		for n := stringsPerItem * c.uvarint(); n > 0; n-- {
			c.string()
		}
	}
	return service, c[0]&tieCritical != 0
}

// EventScan is an unfinished search for the newest selected events before a revision. Beyond the
// oldest kept event it continues with the kept end records.
type EventScan struct {
	EventSelection
	Before uint64 // only events before this revision; 0 for all. The scan lowers it.
	Limit  int

	events  []Event
	logDone bool
	ends    endScan
	older   []*Certificate // the newest selected end records before the log, and perhaps more
}

// ScanEvents does one step of a scan, and reports whether another step follows.
func (s *State) ScanEvents(sc *EventScan) (more bool) {
	if sc.logDone {
		return s.stepEnds(&sc.ends, sc.visitEnd)
	}
	g := &s.events
	sc.Before = cmp.Or(sc.Before, s.revision+1)
	i := g.indexAfter(sc.Before-1) - 1
	for left := browseStep; i >= 0 && left > 0; i, left = i-1, left-1 {
		e := g.at(i)
		h := e.record.head()
		if h.wall < sc.Since && g.stepsBack == 0 {
			return false
		}
		if sc.Before = e.revision; !sc.mightSelect(e.record, &h) {
			continue
		}
		left -= decodeWeight
		if ev := g.event(i); sc.selects(&ev) {
			if sc.events = append(sc.events, ev); len(sc.events) == sc.Limit {
				return false
			}
		}
	}
	sc.logDone = i < 0
	return !sc.logDone || s.LastDropped() != 0
}

func (sc *EventScan) visitEnd(c *certificate, _ bool) {
	if c.Revision >= sc.Before || !sc.selectsPlace(c.NS, c.ID, c.At) || !sc.selectsService(c.Service) {
		return
	}
	if sc.selectsType(c.Cause.eventType()) || sc.Died && c.Died() {
		if sc.older = append(sc.older, &c.Certificate); len(sc.older) == 2*sc.Limit {
			sc.trimOlder()
		}
	}
}

// trimOlder sorts the end records, the oldest first, and keeps as many of the newest as fit.
func (sc *EventScan) trimOlder() {
	slices.SortFunc(sc.older, func(a, b *Certificate) int { return cmp.Compare(a.Revision, b.Revision) })
	sc.older = slices.Delete(sc.older, 0, max(0, len(sc.older)+len(sc.events)-sc.Limit))
}

// Events returns the result of a finished scan, the newest first. An event that was made from an
// end record has neither Lease nor Before.
func (sc *EventScan) Events() []Event {
	sc.trimOlder()
	events := sc.events
	for _, c := range slices.Backward(sc.older) {
		e := Event{Revision: c.Revision, Type: c.Cause.eventType(), NS: c.NS, ID: c.ID, Service: c.Service, Epoch: c.Epoch, At: c.At, Certificate: c}
		if c.Cause == CauseReplaced {
			e.Epoch = c.Revision // of the lease that took over
		}
		events = append(events, e)
	}
	return events
}

func (c Cause) eventType() EventType {
	return [...]EventType{CauseExpired: EventExpired, CauseLeft: EventLeft, CauseEvicted: EventEvicted, CauseReplaced: EventReplaced}[c]
}

// ParseEventType returns the type of that name.
func ParseEventType(name string) (EventType, bool) {
	i := slices.Index(eventNames[:], name)
	return EventType(max(i, 0)), i > 0
}
