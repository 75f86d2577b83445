package history

// eventsAtOnce is how many events one call of FilterEvents or VisitFirstChanges reads. That takes
// about a millisecond, in which the replica is locked and nothing can be written.
const eventsAtOnce = 4096

// EventsAfter returns the kept events after a revision (0: since the cluster began),
// oldest first and at most limit of them. kept is false if an event after that revision
// is no longer kept.
func (r *Reader) EventsAfter(after uint64, limit int) (events []Event, kept bool) {
	log := &r.events
	after = r.EffectiveRevision(after)
	if after < log.dropped.revision {
		return nil, false
	}

	i := log.indexAfter(after)
	for end := min(log.count, i+max(0, limit)); i < end; i++ {
		events = append(events, log.event(i))
	}
	return events, true
}

// FilterEvents is EventsAfter for the events that pass a filter; limit must be positive. Its work is
// bounded, so it may return few or none although more follow. The result is complete up to the
// revision upTo.
func (r *Reader) FilterEvents(f *BlockFilter, after uint64, limit int) (events []Event, upTo uint64, kept bool) {
	_, kept = r.EventsAfter(after, 0)
	if !kept {
		return nil, after, false
	}

	log := &r.events
	next := log.visitFiltered(f, log.indexAfter(after), log.count, eventsAtOnce, func(i int) bool {
		events = append(events, log.event(i))
		return len(events) < limit
	})

	if next < log.count {
		return events, log.at(next - 1).revision, true
	}
	return events, r.core.Revision, true
}

// AppendKeptEvents appends the kept events after a revision until dst is at its capacity. kept is
// false if an event after that revision is no longer kept.
func (r *Reader) AppendKeptEvents(dst []KeptEvent, after uint64) (_ []KeptEvent, kept bool) {
	log := &r.events
	if after < log.dropped.revision {
		return dst, false
	}

	for i := log.indexAfter(after); i < log.count && len(dst) < cap(dst); i++ {
		dst = append(dst, log.at(i).kept())
	}
	return dst, true
}

// OldestEvent returns the revision of the oldest kept event. If no event is kept, it is the
// first revision after the newest forgotten event.
func (r *Reader) OldestEvent() uint64 {
	if log := &r.events; log.count > 0 {
		return log.at(0).revision
	}
	return r.events.dropped.revision + 1
}

// EventsOf returns the kept events of an id over all its epochs, newest first and at most
// limit of them. With a revision other than 0 only earlier events are returned.
func (r *Reader) EventsOf(ns, id string, before uint64, limit int) (events []Event) {
	log := &r.events
	for i := log.newestBefore(before, ns, id); i >= 0 && len(events) < limit; i = log.previous(i) {
		events = append(events, log.event(i))
	}
	return events
}

// RevisionAt returns the revision for query.Reader.ListAt that matches a wall time, in Unix
// milliseconds. It is the revision of the last event at or before that time. For a time
// before the first event ever it is the revision at which the cluster began, and for the
// time of the last entry or later the revision of the registry. (Changes of mailboxes have
// no time here.) kept is false if the event was forgotten, unless it is the newest
// forgotten one, after which all events are kept.
func (r *Reader) RevisionAt(wall int64) (revision uint64, kept bool) {
	log := &r.events
	if wall >= r.core.Wall {
		return r.core.Revision, true
	}

	i := log.lastAt(wall)
	switch {
	case i >= 0:
		return log.at(i).revision, true
	case log.dropped.revision == r.core.First:
		return r.core.First, true
	}
	return log.dropped.revision, wall >= log.dropped.wall
}

// EffectiveRevision returns the revision that a reader means: 0 is where the cluster
// began.
func (r *Reader) EffectiveRevision(revision uint64) uint64 {
	if revision == 0 {
		return r.core.First
	}
	return revision
}

// Dropped returns the revision after which all events are kept, and its wall time.
func (r *Reader) Dropped() (revision uint64, wall int64) {
	return r.events.dropped.revision, r.events.dropped.wall
}

// LastDropped returns the time of the newest event that is no longer kept, in Unix milliseconds.
// It is 0 if all events are kept.
func (r *Reader) LastDropped() int64 {
	if r.events.dropped.revision <= r.core.First {
		return 0
	}
	return r.events.dropped.wall
}

// EventAt returns the event of a revision, which must be kept.
func (r *Reader) EventAt(revision uint64) Event {
	return r.events.event(r.events.indexAfter(revision - 1))
}

// ChangedSince reports whether an id has a kept event after a revision.
func (r *Reader) ChangedSince(ns, id string, revision uint64) bool {
	log := &r.events
	i := log.newestOf(log.hash(ns, id), ns, id)
	return i >= 0 && log.at(i).revision > revision
}

// VisitFirstChanges visits the leases that were live at the revision since and have changed, with the
// revision of the first change. One step reads some of the events after the revision from that pass
// a filter. Unless it is done, the next step continues from upTo.
func (r *Reader) VisitFirstChanges(f *BlockFilter, since, from uint64, visit func(ns, id string, revision uint64)) (upTo uint64, done bool) {
	log := &r.events
	first := log.indexAfter(since)
	next := log.visitFiltered(f, log.indexAfter(max(since, from)), log.count, eventsAtOnce, func(i int) bool {
		if log.previous(i) >= first { // not the first change of its id
			return true
		}
		if h := log.at(i).record.head(); h.kind != EventRegistered {
			visit(h.ns, h.id, log.at(i).revision)
		}
		return true
	})

	if next < log.count {
		return log.at(next - 1).revision, false
	}
	return r.core.Revision, true
}

// PrefetchEvents reads the memory at which the search for the events of an id begins.
// hash is from lease.Reader.HashID.
func (r *Reader) PrefetchEvents(hash uint64) uint32 { return r.events.newest.Prefetch(hash) }
