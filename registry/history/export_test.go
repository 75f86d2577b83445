package history

const (
	EndWeight      = endWeight
	EventChunk     = eventChunk
	EventSlots     = eventSlots
	EventsAtOnce   = eventsAtOnce
	MaxDetailBytes = maxDetailBytes
	PointsHalfMS   = pointsHalfMS
	RoutineAcross  = routineAcross
	RoutineWithin  = routineWithin
	ScanStep       = scanStep
	Visits         = visits
)

var AppendEvent = appendEvent

type EventRecord = eventRecord

// EventHead is an eventHead with exported fields.
type EventHead struct {
	NS, ID    string
	Type      EventType
	At        int64
	ClusterMS uint64
}

func (e eventRecord) Head() EventHead {
	h := e.head()
	return EventHead{NS: h.ns, ID: h.id, Type: h.kind, At: h.wall, ClusterMS: h.cluster}
}

func (e eventRecord) Decode(revision uint64) (Event, error) { return e.decode(revision) }
func (e eventRecord) Weight() uint64                        { return e.weight() }

func (q *EventSelection) Selects(e *Event) bool { return q.selects(e) }

func KeepEnd(end *End) KeptEnd { return KeptEnd{record: end} }

// ScanOfPinged returns a scan that begins with the end records of pinged leases.
func ScanOfPinged() EndScan { return EndScan{list: pingedEnds} }

func (r *Reader) CountEvents() int               { return r.events.count }
func (r *Reader) EventBytes() uint64             { return r.events.bytes }
func (r *Reader) EventByIndex(index int) Event   { return r.events.event(index) }
func (r *Reader) RecordAt(index int) EventRecord { return r.events.at(index).record }
func (r *Reader) PenaltyAt(index int) any        { return r.events.at(index).penalty }
func (r *Reader) AllEnds() map[uint64]*End       { return r.ends.byEpoch }

// EventLayout returns the slot of the oldest event, and the number of chunks.
func (r *Reader) EventLayout() (first uint32, chunks int) {
	return r.events.first, len(r.events.chunks)
}

// SetFirstSlot says in which slot an empty log begins.
func (r *Reader) SetFirstSlot(slot uint32) { r.events.first = slot }

// SetDropped says which event was forgotten last.
func (r *Reader) SetDropped(revision uint64, wall int64) { r.events.dropped = dropped{revision, wall} }

// SetPlainDetailBytes pretends that the list of plain end records has details of that size.
func (r *Reader) SetPlainDetailBytes(size int) { r.ends.lists[plainEnds].detailBytes = size }
