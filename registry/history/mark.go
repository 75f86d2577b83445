package history

// Mark is equal for two moments at which a Snapshot has the same records. Renewals and mail do
// not change it.
type Mark struct {
	replica        *byte
	first, dropped uint64
	leases, events int
	ends           [EndLists]int
	removedEnds    int
	droppedAt      int64
}

// Mark returns the mark that a Snapshot would have now.
func (r *Reader) Mark() Mark {
	var ends [EndLists]int
	for i := range ends {
		ends[i] = r.ends.lists[i].count
	}

	return Mark{
		replica:     r.id,
		first:       r.core.First,
		dropped:     r.events.dropped.revision,
		leases:      r.leases.Len(),
		events:      r.events.count,
		ends:        ends,
		removedEnds: r.ends.removed,
		droppedAt:   r.events.dropped.wall,
	}
}

// SameReplica reports whether the replica was not replaced between two marks, by a raft snapshot or
// a restore.
func (m Mark) SameReplica(other Mark) bool { return m.replica == other.replica }

// Continues reports whether every change of a lease since an earlier mark has had an event.
func (m Mark) Continues(earlier Mark) bool {
	return m.SameReplica(earlier) && m.first == earlier.first
}

// DroppedSince reports whether an event or an end record was dropped since an earlier mark.
func (m Mark) DroppedSince(earlier Mark) bool {
	return m.dropped != earlier.dropped || m.removedEnds != earlier.removedEnds
}

// BaseAt returns the BaseAt of a Snapshot with this mark.
func (m Mark) BaseAt() int64 {
	if m.dropped > m.first {
		return m.droppedAt
	}
	return 0
}
