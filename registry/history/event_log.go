package history

import (
	"sort"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/slotset"
	"github.com/rollcall/rollcall/registry/record"
)

const (
	// eventSlots is the number of slots of the event log. Each event gets the next slot,
	// and after the last one comes the first again. Only kept events use memory.
	eventSlots = (slotset.MaxSlots + 1) / 2

	eventBits  = 8
	eventChunk = 1 << eventBits // events in a chunk
)

// loggedEvent is one kept event: 32 bytes and its record.
type loggedEvent struct {
	record   eventRecord
	revision uint64
	back     uint32  // distance to the previous event of the same id, 0 for none
	penalty  penalty // of the id, after this event
}

func (e *loggedEvent) kept() KeptEvent { return KeptEvent{record: e.record, Revision: e.revision} }

// eventBlock is one chunk of the log.
type eventBlock struct {
	summary
	events [eventChunk]loggedEvent
}

// eventLog keeps the newest events, oldest first, and finds the events of an id without
// a scan. An event has an index, which is its place among the kept events, and a slot,
// which stays the same as long as the event is kept.
type eventLog struct {
	chunks  []*eventBlock
	first   uint32 // slot of the oldest
	count   int
	bytes   uint64        // the weight of all kept events
	newest  slotset.Table // the newest event of each id
	flaps   int           // number of ids that flap after their newest event
	hash    func(ns, id string) uint64
	dropped dropped
	stored  uint64 // the state DB has all kept events up to this revision
	made    int    // events added since old ones were last forgotten
	added   uint64 // weight of these events

	stepsBack int // kept events with an earlier wall time than the event before them
}

// dropped says which event was forgotten last. It is zero if none was.
type dropped struct {
	revision uint64
	wall     int64
}

func (l *eventLog) init(hash func(ns, id string) uint64) {
	l.hash = hash
	l.newest.Hash = func(slot uint32) uint64 {
		h := l.at(l.index(slot)).record.head()
		return hash(h.ns, h.id)
	}
}

func (l *eventLog) slot(index int) uint32 { return (l.first + uint32(index)) % eventSlots }
func (l *eventLog) index(slot uint32) int { return int((slot - l.first) % eventSlots) }

func (l *eventLog) at(index int) *loggedEvent {
	place := int(l.first%eventChunk) + index
	return &l.chunks[place>>eventBits].events[place%eventChunk]
}

// indexAfter returns the index of the first event after a revision.
func (l *eventLog) indexAfter(revision uint64) int {
	return sort.Search(l.count, func(i int) bool { return l.at(i).revision > revision })
}

// event decodes a kept event.
func (l *eventLog) event(index int) Event { return l.at(index).kept().Event() }

// lastAt returns the index of the newest event at or before a wall time, -1 for none. The
// times of events rise, except where a clock was wrong (see nextWall in package registry). If
// there is such an event, lastAt searches them one by one.
func (l *eventLog) lastAt(wall int64) int {
	later := func(i int) bool { return l.at(i).record.head().wall > wall }
	if l.stepsBack == 0 {
		return sort.Search(l.count, later) - 1
	}

	i := l.count - 1
	for i >= 0 && later(i) {
		i--
	}
	return i
}

// newestOf returns the index of the newest event of an id, -1 for none.
func (l *eventLog) newestOf(hash uint64, ns, id string) int {
	slot, ok := l.newest.Find(hash, func(slot uint32) bool {
		h := l.at(l.index(slot)).record.head()
		return h.id == id && h.ns == ns
	})
	if !ok {
		return -1
	}
	return l.index(slot)
}

// newestBefore returns the index of the newest event of an id before a revision, or -1.
// With revision 0 it is the newest event of all.
func (l *eventLog) newestBefore(before uint64, ns, id string) int {
	i := l.count
	if before > 0 {
		i = l.indexAfter(before - 1)
	}
	if i < l.count && l.at(i).revision == before {
		if h := l.at(i).record.head(); h.id == id && h.ns == ns {
			return l.previous(i) // the usual case: the next page of a history
		}
	}

	last := l.newestOf(l.hash(ns, id), ns, id)
	for last >= i && last >= 0 {
		last = l.previous(last)
	}
	return last
}

// previous returns the index of the event of the same id before this one, -1 for none.
func (l *eventLog) previous(index int) int {
	back := int(l.at(index).back)
	if back == 0 || back > index {
		return -1
	}
	return index - back
}

// add appends the newest event.
func (l *eventLog) add(revision uint64, encoded eventRecord) {
	h := encoded.head()
	hash := l.hash(h.ns, h.id)
	old := l.newestOf(hash, h.ns, h.id)
	slot := l.slot(l.count)

	l.grow()
	e := l.at(l.count - 1)
	*e = loggedEvent{record: encoded, revision: revision}
	l.stepsBack += l.stepBackTo(l.count - 1)

	// The event becomes the newest of its id, and inherits what is left of the id's penalty.
	var inherited penalty
	if old >= 0 {
		before := l.at(old)
		e.back = uint32(l.count - 1 - old)
		inherited = before.penalty.decayed(h.cluster - before.record.head().cluster)
		l.flaps -= before.penalty.flapCount()
		l.newest.Swap(hash, l.slot(old), slot)
	} else {
		l.newest.Insert(hash, slot)
	}

	switch {
	case h.calm:
		e.penalty = inherited
	case h.failed: // a crash counts as much as an expiry
		e.penalty = inherited.afterEvent(EventExpired)
	default:
		e.penalty = inherited.afterEvent(h.kind)
	}
	l.flaps += e.penalty.flapCount()

	l.bytes += encoded.weight()
	l.made++
	l.added += encoded.weight()
}

// stepBackTo returns 1 for an event with an earlier wall time than the event before
// it, if that is kept, else 0.
func (l *eventLog) stepBackTo(index int) int {
	if index <= 0 || index >= l.count {
		return 0
	}
	if l.at(index).record.head().wall < l.at(index-1).record.head().wall {
		return 1
	}
	return 0
}

// grow extends the log by one empty event.
func (l *eventLog) grow() {
	if place := int(l.first%eventChunk) + l.count; place>>eventBits == len(l.chunks) {
		l.chunks = append(l.chunks, new(eventBlock))
	}
	l.count++
}

// forgetOldest forgets the oldest event.
func (l *eventLog) forgetOldest() {
	e := l.at(0)
	h := e.record.head()
	hash := l.hash(h.ns, h.id)
	if _, newest := l.newest.Find(hash, func(slot uint32) bool { return slot == l.first }); newest {
		l.newest.Remove(hash, l.first)
		l.flaps -= e.penalty.flapCount()
	}

	l.stepsBack -= l.stepBackTo(1)
	l.dropped = dropped{revision: e.revision, wall: h.wall}
	l.bytes -= e.record.weight()

	*e = loggedEvent{}
	l.first = l.slot(1)
	l.count--
	if l.first%eventChunk == 0 {
		l.chunks[0] = nil
		l.chunks = l.chunks[1:]
	}
}

// overLimit reports whether the oldest event exceeds a limit and has to go.
func (l *eventLog) overLimit(limits *Limits, clusterMS uint64) bool {
	return l.isTooLarge(limits) || clusterMS-l.at(0).record.head().cluster > limits.EventMS
}

func (l *eventLog) isTooLarge(limits *Limits) bool {
	return l.count > int(min(limits.EventMax, eventSlots/2)) || l.bytes > limits.EventBytes
}

// AddEvent adds an event to the log.
func (s *Store) AddEvent(ev *Event) {
	s.buffer = appendEvent(s.buffer[:0], ev, s.core.ClusterMS)
	encoded := eventRecord(s.buffer)
	s.events.add(ev.Revision, encoded)
	s.core.Sum += digestEvent(ev.Revision, encoded)
	s.unflushed.countHistory(int(encoded.weight()))
}

// forgetEvents drops the oldest events while the log exceeds a limit for age, number or
// bytes. One entry drops only so many that it takes little time, but at least twice the
// number and the bytes of the events that it added, so that the log gets within its limits.
func (s *Store) forgetEvents() {
	log := &s.events
	floor := log.bytes - min(log.bytes, 2*log.added)
	for steps := ForgetFloor + 2*log.made; steps > 0 || log.bytes > floor; steps-- {
		if log.count == 0 || !log.overLimit(&s.limits, s.core.ClusterMS) {
			break
		}
		s.forgetOldestEvent()
	}

	log.made = 0
	log.added = 0
}

// forgetOldestEvent removes the oldest event from the log, the digest and the state DB.
func (s *Store) forgetOldestEvent() {
	old := *s.events.at(0)
	s.events.forgetOldest()
	s.core.Sum -= digestEvent(old.revision, old.record)

	if old.revision <= s.events.stored {
		s.unflushed.noteDeleted(record.KindEvent, old.revision)
	} else {
		s.unflushed.countHistory(-int(old.record.weight()))
	}
}

func digestEvent(revision uint64, encoded eventRecord) uint64 {
	return digest.MixString(digest.Mix(revision, digest.SeedA), string(encoded))
}

// ForgetAllEvents empties the event log, which then begins after the current revision.
func (s *Store) ForgetAllEvents() {
	log := &s.events
	for log.count > 0 {
		s.forgetOldestEvent()
	}

	log.dropped = dropped{revision: s.core.Revision, wall: s.core.Wall}
	log.stored = s.core.Revision
	log.made = 0
	log.added = 0
}
