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
	stored  uint64 // the durable image has all kept events up to this revision
	made    int    // events added since old ones were last forgotten
	added   uint64 // weight of these events

	stepsBack int // kept events with an earlier wall time than the event before them
}

// dropped says which event was forgotten last. It is zero if none was.
type dropped struct {
	revision uint64
	wall     int64
}

func (g *eventLog) init(hash func(ns, id string) uint64) {
	g.hash = hash
	g.newest.Hash = func(slot uint32) uint64 {
		h := g.at(g.index(slot)).record.head()
		return hash(h.ns, h.id)
	}
}

func (g *eventLog) slot(index int) uint32 { return (g.first + uint32(index)) % eventSlots }
func (g *eventLog) index(slot uint32) int { return int((slot - g.first) % eventSlots) }

func (g *eventLog) at(index int) *loggedEvent {
	place := int(g.first%eventChunk) + index
	return &g.chunks[place>>eventBits].events[place%eventChunk]
}

// indexAfter returns the index of the first event after a revision.
func (g *eventLog) indexAfter(revision uint64) int {
	return sort.Search(g.count, func(i int) bool { return g.at(i).revision > revision })
}

// newestOf returns the index of the newest event of an id, -1 for none.
func (g *eventLog) newestOf(hash uint64, ns, id string) int {
	slot, ok := g.newest.Find(hash, func(slot uint32) bool {
		h := g.at(g.index(slot)).record.head()
		return h.id == id && h.ns == ns
	})
	if !ok {
		return -1
	}
	return g.index(slot)
}

// newestBefore returns the index of the newest event of an id before a revision, or -1.
// With revision 0 it is the newest event of all.
func (g *eventLog) newestBefore(before uint64, ns, id string) int {
	i := g.count
	if before > 0 {
		i = g.indexAfter(before - 1)
	}
	if i < g.count && g.at(i).revision == before {
		if h := g.at(i).record.head(); h.id == id && h.ns == ns {
			return g.previous(i) // the usual case: the next page of a history
		}
	}
	last := g.newestOf(g.hash(ns, id), ns, id)
	for last >= i && last >= 0 {
		last = g.previous(last)
	}
	return last
}

// previous returns the index of the event of the same id before this one, -1 for none.
func (g *eventLog) previous(index int) int {
	back := int(g.at(index).back)
	if back == 0 || back > index {
		return -1
	}
	return index - back
}

// add appends the newest event.
func (g *eventLog) add(revision uint64, record eventRecord) {
	h := record.head()
	hash := g.hash(h.ns, h.id)
	old, slot := g.newestOf(hash, h.ns, h.id), g.slot(g.count)
	g.grow()
	e := g.at(g.count - 1)
	*e = loggedEvent{record: record, revision: revision}
	g.stepsBack += g.stepBackTo(g.count - 1)
	var penalty penalty
	if old >= 0 {
		before := g.at(old)
		e.back = uint32(g.count - 1 - old)
		penalty = before.penalty.decayed(h.cluster - before.record.head().cluster)
		g.flaps -= before.penalty.flapCount()
		g.newest.Swap(hash, g.slot(old), slot)
	} else {
		g.newest.Insert(hash, slot)
	}
	switch {
	case h.calm:
		e.penalty = penalty
	case h.failed: // a crash counts as much as an expiry
		e.penalty = penalty.afterEvent(EventExpired)
	default:
		e.penalty = penalty.afterEvent(h.kind)
	}
	g.flaps += e.penalty.flapCount()
	g.bytes += record.weight()
	g.made++
	g.added += record.weight()
}

// stepBackTo returns 1 for an event with an earlier wall time than the event before
// it, if that is kept, else 0.
func (g *eventLog) stepBackTo(index int) int {
	if index > 0 && index < g.count && g.at(index).record.head().wall < g.at(index-1).record.head().wall {
		return 1
	}
	return 0
}

// grow makes room for one more event.
func (g *eventLog) grow() {
	if place := int(g.first%eventChunk) + g.count; place>>eventBits == len(g.chunks) {
		g.chunks = append(g.chunks, new(eventBlock))
	}
	g.count++
}

// forgetOldest forgets the oldest event.
func (g *eventLog) forgetOldest() {
	e := g.at(0)
	h := e.record.head()
	hash := g.hash(h.ns, h.id)
	if _, newest := g.newest.Find(hash, func(slot uint32) bool { return slot == g.first }); newest {
		g.newest.Remove(hash, g.first)
		g.flaps -= e.penalty.flapCount()
	}
	g.stepsBack -= g.stepBackTo(1)
	g.dropped = dropped{e.revision, h.wall}
	g.bytes -= e.record.weight()
	*e = loggedEvent{}
	g.first, g.count = g.slot(1), g.count-1
	if g.first%eventChunk == 0 {
		g.chunks[0] = nil
		g.chunks = g.chunks[1:]
	}
}

// overLimit tells whether the oldest event exceeds a limit and has to go.
func (g *eventLog) overLimit(limits *Limits, clusterMS uint64) bool {
	return g.isTooLarge(limits) || clusterMS-g.at(0).record.head().cluster > limits.EventMS
}

func (g *eventLog) isTooLarge(limits *Limits) bool {
	return g.count > int(min(limits.EventMax, eventSlots/2)) || g.bytes > limits.EventBytes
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
	g, limits := &s.events, &s.limits
	floor := g.bytes - min(g.bytes, 2*g.added)
	for steps := ForgetFloor + 2*g.made; g.count > 0 && (steps > 0 || g.bytes > floor) && g.overLimit(limits, s.core.ClusterMS); steps-- {
		s.forgetOldestEvent()
	}
	g.made, g.added = 0, 0
}

// forgetOldestEvent removes the oldest event from the log, the digest and the persisted state.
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

func digestEvent(revision uint64, record eventRecord) uint64 {
	return digest.MixString(digest.Mix(revision, digest.SeedA), string(record))
}

// ForgetAllEvents empties the event log, which then begins after the current revision.
func (s *Store) ForgetAllEvents() {
	g := &s.events
	for g.count > 0 {
		s.forgetOldestEvent()
	}
	g.dropped, g.stored = dropped{s.core.Revision, s.core.Wall}, s.core.Revision
	g.made, g.added = 0, 0
}
