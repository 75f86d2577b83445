package history

import "sort"

// event returns a kept event.
func (g *eventLog) event(index int) Event {
	e := g.at(index)
	return KeptEvent{e.record, e.revision}.Event()
}

// EventsAfter returns the kept events after a revision (0: since the cluster began),
// oldest first and at most limit of them. kept is false if an event after that revision
// is no longer kept.
func (r *Reader) EventsAfter(after uint64, limit int) (events []Event, kept bool) {
	g := &r.events
	after = r.EffectiveRevision(after)
	if after < g.dropped.revision {
		return nil, false
	}
	i := g.indexAfter(after)
	for end := min(g.count, i+max(0, limit)); i < end; i++ {
		events = append(events, g.event(i))
	}
	return events, true
}

// OldestEvent returns the revision of the oldest kept event. If no event is kept, it is the
// first revision after the newest forgotten event.
func (r *Reader) OldestEvent() uint64 {
	if g := &r.events; g.count > 0 {
		return g.at(0).revision
	}
	return r.events.dropped.revision + 1
}

// EventsOf returns the kept events of an id over all its epochs, newest first and at most
// limit of them. With a revision other than 0 only earlier events are returned.
func (r *Reader) EventsOf(ns, id string, before uint64, limit int) (events []Event) {
	g := &r.events
	for i := g.newestBefore(before, ns, id); i >= 0 && len(events) < limit; i = g.previous(i) {
		events = append(events, g.event(i))
	}
	return events
}

// lastAt returns the index of the newest event at or before a wall time, -1 for none. The
// times of events rise, except where a clock was wrong (see nextWall). If there is such an
// event, lastAt searches them one by one.
func (g *eventLog) lastAt(wall int64) int {
	later := func(i int) bool { return g.at(i).record.head().wall > wall }
	if g.stepsBack == 0 {
		return sort.Search(g.count, later) - 1
	}
	i := g.count - 1
	for i >= 0 && later(i) {
		i--
	}
	return i
}

// RevisionAt returns the revision that ListAt needs to answer for a wall time, in Unix
// milliseconds. It is the revision of the last event at or before that time. For a time
// before the first event ever it is the revision at which the cluster began, and for the
// time of the last entry or later the revision of the registry. (Changes of mailboxes have
// no time here.) kept is false if the event was forgotten, unless it is the newest
// forgotten one, after which all events are kept.
func (r *Reader) RevisionAt(wall int64) (revision uint64, kept bool) {
	g := &r.events
	if wall >= r.core.Wall {
		return r.core.Revision, true
	}
	switch i := g.lastAt(wall); {
	case i >= 0:
		return g.at(i).revision, true
	case g.dropped.revision == r.core.First:
		return r.core.First, true
	}
	return g.dropped.revision, wall >= g.dropped.wall
}

// EffectiveRevision returns the revision that a reader means: 0 is where the cluster
// began.
func (r *Reader) EffectiveRevision(revision uint64) uint64 {
	if revision == 0 {
		return r.core.First
	}
	return revision
}

// eventsAtOnce is how many events one step of a PageAt reads. That takes about a
// millisecond, in which the replica is locked and nothing can be written.
const eventsAtOnce = 4096

// Dropped returns the revision after which all events are kept, and its wall time.
func (r *Reader) Dropped() (revision uint64, wall int64) {
	return r.events.dropped.revision, r.events.dropped.wall
}

// EventAt returns the event of a revision, which must be kept.
func (r *Reader) EventAt(revision uint64) Event {
	return r.events.event(r.events.indexAfter(revision - 1))
}

// ChangedSince reports whether an id has a kept event after a revision.
func (r *Reader) ChangedSince(ns, id string, revision uint64) bool {
	g := &r.events
	i := g.newestOf(g.hash(ns, id), ns, id)
	return i >= 0 && g.at(i).revision > revision
}

// VisitFirstChanges visits the leases that were live at the revision since and have changed, with the
// revision of the first change. One step reads some of the events after the revision from that pass
// a filter. Unless it is done, the next step continues from upTo.
func (r *Reader) VisitFirstChanges(f *BlockFilter, since, from uint64, visit func(ns, id string, revision uint64)) (upTo uint64, done bool) {
	g := &r.events
	first := g.indexAfter(since)
	next := g.visitFiltered(f, g.indexAfter(max(since, from)), g.count, eventsAtOnce, func(i int) bool {
		if g.previous(i) >= first {
			return true
		}
		if h := g.at(i).record.head(); h.kind != EventRegistered {
			visit(h.ns, h.id, g.at(i).revision)
		}
		return true
	})

	if next < g.count {
		return g.at(next - 1).revision, false
	}
	return r.core.Revision, true
}

// PrefetchEvents reads the memory at which the search for the events of an id begins. hash is from lease.Reader.HashID.
func (r *Reader) PrefetchEvents(hash uint64) uint32 { return r.events.newest.Prefetch(hash) }
