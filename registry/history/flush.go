package history

import (
	"encoding/binary"
	"math"

	"github.com/rollcall/rollcall/registry/record"
)

// unflushed lists the end records and deletions that the state DB lacks, so that a Flush needs no
// scan. It grows until the next Flush; see FlushSize.
type unflushed struct {
	ends      []*End
	deletions []deletion
	bytes     int // of these and of the unflushed events
}

// deletion names a record that the state DB has and must delete.
type deletion struct {
	kind record.Kind
	key  uint64 // the epoch of a lease, otherwise the revision
}

func (e *End) flushSize() int {
	return len(e.NS) + len(e.ID) + len(e.Service) + len(e.Key) + len(e.Details) + len(e.Reason) + record.Overhead
}

// countHistory adds the bytes of a record, or subtracts those of one that was forgotten before it was
// flushed. The size stays positive, because the revision has to be written in any case.
func (u *unflushed) countHistory(bytes int) {
	u.bytes = max(1, u.bytes+bytes)
}

// dropForgotten releases the oldest unflushed end records that were forgotten.
func (u *unflushed) dropForgotten() {
	for len(u.ends) > 0 && !u.ends[0].dirty {
		u.countHistory(-u.ends[0].flushSize())
		u.ends[0] = nil
		u.ends = u.ends[1:]
	}
}

// endAdded marks an end record for the next Flush.
func (u *unflushed) endAdded(end *End) {
	end.dirty = true
	u.ends = append(u.ends, end)
	u.countHistory(end.flushSize())
}

// noteDeleted notes that the state DB must delete the record of a lease, an end or an event.
func (u *unflushed) noteDeleted(kind record.Kind, key uint64) {
	u.deletions = append(u.deletions, deletion{kind: kind, key: key})
	u.countHistory(record.Overhead)
}

// FlushSize returns about how many bytes a whole flush would write. FlushPart does not reduce it.
func (r *Reader) FlushSize() int { return r.unflushed.bytes }

// Flush writes the end records, events and deletions that the state DB lacks.
func (s *Store) Flush(w *record.Writer) {
	s.FlushPart(w, math.MaxInt)
	s.events.stored = s.core.Revision
	s.unflushed = unflushed{}
}

// FlushPart writes about that many bytes of the next Flush in advance, and reports whether more may be left.
func (s *Store) FlushPart(w *record.Writer, bytes int) (more bool) {
	u := &s.unflushed
	log := &s.events

	for bytes > 0 && len(u.ends) > 0 {
		putEnd(w, u.ends[0])
		bytes -= u.ends[0].flushSize()
		u.ends = u.ends[1:]
	}

	for i := log.indexAfter(log.stored); bytes > 0 && i < log.count; i++ {
		e := log.at(i)
		value := append(w.Buffer(), record.Version)
		value = w.Keep(append(value, e.record...))
		w.Put(record.KindEvent, numberKey(w, e.revision), value)

		log.stored = e.revision
		bytes -= int(e.record.weight())
	}

	for bytes > 0 && len(u.deletions) > 0 {
		w.Put(u.deletions[0].kind, numberKey(w, u.deletions[0].key), nil)
		bytes -= record.Overhead
		u.deletions = u.deletions[1:]
	}
	return bytes <= 0
}

func numberKey(w *record.Writer, number uint64) []byte {
	return w.Keep(binary.BigEndian.AppendUint64(w.Buffer(), number))
}

func putEnd(w *record.Writer, end *End) {
	if !end.dirty { // it was forgotten
		return
	}
	end.dirty = false
	end.stored = true

	// Its key is the revision, so that records are appended, and deleted from the front.
	value := w.Keep(appendEnd(w.Buffer(), end))
	w.Put(record.KindEndRecord, numberKey(w, end.Revision), value)
}

// AppendMeta appends the fields of the meta record that describe the event log.
func (s *Store) AppendMeta(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(s.events.count))
	dst = binary.AppendUvarint(dst, s.events.dropped.revision)
	return binary.AppendVarint(dst, s.events.dropped.wall)
}

// NoteLeaseDeleted notes that the state DB must delete the record of a lease. The deletions of a
// mass expiry are written in parts, together with its end records.
func (s *Store) NoteLeaseDeleted(epoch uint64) { s.unflushed.noteDeleted(record.KindLease, epoch) }
