package tables

// keptChanges is how many changes of one table a Store remembers at least, and half of the most. A reader that falls
// further behind reads the whole table again.
const keptChanges = 2048

// Position is a place in the changes of one table of one replica. Its zero value lies before all that are remembered.
type Position struct {
	log   *changeLog
	count uint64
}

// changeLog has the keys of the latest changes of a table. It is not replicated or stored.
type changeLog struct {
	count uint64 // of all changes
	keys  []Key  // the latest last
}

func (l *changeLog) add(k Key) {
	if len(l.keys) == 2*keptChanges {
		l.keys = append(make([]Key, 0, 2*keptChanges), l.keys[keptChanges:]...) // readers may still hold the old keys
	}
	l.keys = append(l.keys, k)
	l.count++
}

// Changes returns the keys of a table that were written or deleted after a position, and the position after them.
// Keys may be repeated. The caller may keep them, but must not change them.
//
// If the changes are not remembered, or the position is that of another replica, complete is false. The caller must
// then read the whole table, in the same view.
func (r *Reader) Changes(number uint8, after Position) (keys []Key, next Position, complete bool) {
	l := &r.changes[number]
	next = Position{log: l, count: l.count}
	if after.log != l || l.count-after.count > uint64(len(l.keys)) {
		return nil, next, false
	}

	first := len(l.keys) - int(l.count-after.count)
	return l.keys[first:len(l.keys):len(l.keys)], next, true
}
