package history

import (
	"encoding/binary"
	"math"

	"github.com/rollcall/rollcall/registry/record"
)

func (c *End) flushSize() int {
	return len(c.NS) + len(c.ID) + len(c.Service) + len(c.Key) + len(c.Details) + len(c.Reason) + record.Overhead
}

// countHistory adds the bytes of a record, or subtracts those of one that was forgotten before it was
// flushed. The size stays positive, because the revision has to be written in any case.
func (m *unflushed) countHistory(bytes int) {
	m.bytes = max(1, m.bytes+bytes)
}

// dropForgotten releases the oldest unflushed end records as far as they were forgotten.
func (m *unflushed) dropForgotten() {
	for len(m.ends) > 0 && !m.ends[0].dirty {
		m.countHistory(-m.ends[0].flushSize())
		m.ends[0], m.ends = nil, m.ends[1:]
	}
}

// unflushed lists the end records and deletions that the durable image lacks, so that a Flush needs no
// scan. It grows until the next Flush; see FlushSize. The other tables list their own changes.
type unflushed struct {
	ends      []*End
	deletions []deletion
	bytes     int // of these and of the unflushed events
}

// deletion names a record that the durable image has and must delete.
type deletion struct {
	kind record.Kind
	key  uint64 // of an event and a certificate: the revision
}

func (m *unflushed) endAdded(c *End) {
	c.dirty = true
	m.ends = append(m.ends, c)
	m.countHistory(c.flushSize())
}

// noteDeleted notes that the state DB must delete the record of a lease, an end or an event.
// key is the epoch of a lease, and otherwise the revision.
func (m *unflushed) noteDeleted(kind record.Kind, key uint64) {
	m.deletions = append(m.deletions, deletion{kind, key})
	m.countHistory(record.Overhead)
}

// FlushSize returns about how many bytes a whole flush would write. FlushPart does not reduce it.
func (r *Reader) FlushSize() int { return r.unflushed.bytes }

// Flush writes the end records, events and deletions that the state DB lacks.
func (s *Store) Flush(w *record.Writer) {
	s.FlushPart(w, math.MaxInt)
	s.events.stored = s.core.Revision
	s.unflushed = unflushed{}
}

// FlushPart does about that many bytes of the next Flush in advance, and reports whether more may be left.
func (s *Store) FlushPart(w *record.Writer, bytes int) (more bool) {
	m, g := &s.unflushed, &s.events

	for bytes > 0 && len(m.ends) > 0 {
		putEnd(w, m.ends[0])
		bytes -= m.ends[0].flushSize()
		m.ends = m.ends[1:]
	}

	for i := g.indexAfter(g.stored); bytes > 0 && i < g.count; i++ {
		e := g.at(i)
		value := append(w.Buffer(), record.Version)
		value = w.Keep(append(value, e.record...))
		w.Put(record.KindEvent, numberKey(w, e.revision), value)

		g.stored = e.revision
		bytes -= int(e.record.weight())
	}

	for bytes > 0 && len(m.deletions) > 0 {
		w.Put(m.deletions[0].kind, numberKey(w, m.deletions[0].key), nil)
		bytes -= record.Overhead
		m.deletions = m.deletions[1:]
	}
	return bytes <= 0
}

func numberKey(w *record.Writer, number uint64) []byte {
	return w.Keep(binary.BigEndian.AppendUint64(w.Buffer(), number))
}

func putEnd(w *record.Writer, c *End) {
	if !c.dirty { // it was forgotten
		return
	}
	c.dirty = false
	c.stored = true

	// Its key is the revision, so that records are appended, and deleted from the front.
	value := w.Keep(appendEnd(w.Buffer(), c))
	w.Put(record.KindEndRecord, numberKey(w, c.Revision), value)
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
