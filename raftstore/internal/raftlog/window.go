package raftlog

import (
	"cmp"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// The newest entries are read once for each follower, and once more to be applied.
// Keeping them in memory saves reading and decoding them.
const (
	windowEntries = 1024
	// WindowBytes bounds the data and extensions of the entries that stay in memory, unless
	// Store.LimitCache sets another size.
	WindowBytes = 16 << 20
)

// window holds the newest entries of the log, without a gap. It is bounded by their
// number and by the bytes of their data and extensions.
type window struct {
	entries []raft.Log // a part of room
	room    []raft.Log // allocated once, so that its size does not depend on when the log was cut
	bytes   int
	limit   int // of bytes; 0 is WindowBytes
}

// LimitCache sets how many bytes of the newest entries stay in memory.
func (s *Store) LimitCache(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.limit = bytes
}

func (w *window) get(index uint64, l *raft.Log) bool {
	if len(w.entries) == 0 || index < w.entries[0].Index {
		return false
	}
	i := index - w.entries[0].Index
	if i >= uint64(len(w.entries)) {
		return false
	}
	*l = w.entries[i]
	return true
}

// push adds the next entry, and removes old ones if there are too many.
func (w *window) push(l *raft.Log) {
	if len(w.entries) == cap(w.entries) {
		w.moveToFront()
	}
	w.entries = append(w.entries, *l)
	w.bytes += format.PayloadSize(l)
	limit := cmp.Or(w.limit, WindowBytes)
	for len(w.entries) > windowEntries || (w.bytes > limit && len(w.entries) > 1) {
		w.dropOldest()
	}
}

// moveToFront moves the entries to the beginning of their array, which makes room behind them.
func (w *window) moveToFront() {
	if w.room == nil {
		w.room = make([]raft.Log, windowEntries+windowEntries/4)
	}
	w.entries = w.room[:copy(w.room, w.entries)]
	clear(w.room[len(w.entries):])
}

// dropOldest removes the oldest entry.
func (w *window) dropOldest() {
	w.bytes -= format.PayloadSize(&w.entries[0])
	w.entries[0] = raft.Log{} // so that its data can be freed
	w.entries = w.entries[1:]
}

// cutBack removes the entries from low to the end.
func (w *window) cutBack(low uint64) {
	for n := len(w.entries); n > 0 && w.entries[n-1].Index >= low; n-- {
		w.bytes -= format.PayloadSize(&w.entries[n-1])
		w.entries[n-1] = raft.Log{}
		w.entries = w.entries[:n-1]
	}
}

// cutFront removes the entries before first.
func (w *window) cutFront(first uint64) {
	for len(w.entries) > 0 && w.entries[0].Index < first {
		w.dropOldest()
	}
}
