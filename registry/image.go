package registry

import (
	"encoding/binary"
	"math"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// image lists the end records and deletions that the durable image lacks, so that a Flush needs no
// scan. It grows until the next Flush; see FlushSize. The other tables list their own changes.
type image struct {
	certificates []*certificate
	gone         []lostRecord
	bytes        int // of these and of the unflushed events
}

// lostRecord names a record that the durable image has and must delete.
type lostRecord struct {
	kind  record.Kind
	epoch uint64 // of an event and a certificate: the revision
}

func (m *image) certificateAdded(c *certificate) {
	c.dirty = true
	m.certificates = append(m.certificates, c)
	m.countHistory(c.flushSize())
}

// recordLost notes that the durable image must delete a record that it has.
func (m *image) recordLost(kind record.Kind, epoch uint64) {
	m.gone = append(m.gone, lostRecord{kind, epoch})
	m.countHistory(record.Overhead)
}

// Flush calls put with every record that changed since the last Flush, and with the meta
// record, which has the index. A nil value means that the record has to be deleted.
// Renewals are no records; see Renewals. Keys and values belong to the caller. Flush
// passes each change once, so a caller whose transaction fails has to keep the records, or
// to give up the image.
func (s *State) Flush(put func(kind record.Kind, key, value []byte)) {
	out := s.newFlushing(put)
	s.leases.Flush(out.Writer, s.locks.AppendLimit)
	out.putHistory(math.MaxInt)
	s.events.stored = s.core.Revision
	s.leases.FlushNamed(out.Writer)
	for _, t := range s.topics {
		t.Flush(out.Writer)
	}
	s.locks.Flush(out.Writer)
	s.owners.Flush(out.Writer)
	out.Put(record.KindMeta, []byte(metaKey), s.appendMeta(nil))
	s.image = image{}
}

// FlushSize returns about how many bytes Flush would pass now.
func (s *State) FlushSize() int {
	size := s.image.bytes + s.leases.FlushSize() + s.locks.FlushSize() + s.owners.FlushSize()
	for _, t := range s.topics {
		size += t.FlushSize()
	}
	return size
}

// flushing is one Flush.
type flushing struct {
	*record.Writer
	state *State
}

func (s *State) newFlushing(put func(kind record.Kind, key, value []byte)) flushing {
	return flushing{record.NewWriter(s.FlushSize(), func(kind record.Kind, key, value []byte) { put(kind, key, value) }), s}
}

func (f *flushing) appendKey(epoch uint64) []byte {
	return f.Keep(binary.BigEndian.AppendUint64(f.Buffer(), epoch))
}

func (f *flushing) putCertificate(c *certificate) {
	if !c.dirty { // it was forgotten
		return
	}
	c.dirty, c.stored = false, true
	value := f.Keep(appendCertificateRecord(f.Buffer(), c))
	f.Put(record.KindEndRecord, f.appendKey(c.Revision), value) // keys of revisions are appended, and deleted from the front
}

// metaKey is the key of the record of KindMeta that has the index and the other fields of the state.
const metaKey = "state"

func (s *State) appendMeta(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, s.core.Index, s.core.Term, s.core.Revision, s.core.ClusterMS)
	dst = binary.AppendVarint(dst, s.core.Wall)
	dst = appendRetention(record.AppendString(dst, s.clusterID), s.retention)
	dst = binary.AppendUvarint(dst, uint64(s.events.count))
	dst = binary.AppendVarint(binary.AppendUvarint(dst, s.events.dropped.revision), s.events.dropped.wall)
	if s.core.Rules > 0 {
		flags := metaRules | record.Bit(s.unserved, metaUnserved) | record.Bit(s.origin > 0, metaOrigin)
		flags |= record.Bit(s.skips.total > 0, metaSkips)
		dst = append(dst, flags|record.Bit(s.retention.hasBudget(), metaBudget))
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.core.Rules)), s.first)
		if s.origin > 0 {
			dst = binary.AppendUvarint(dst, s.origin)
		}
		if s.skips.total > 0 {
			dst = s.skips.encode(dst)
		}
		return s.appendTopicMeta(appendBudget(dst, s.retention))
	}
	if s.unserved {
		dst = append(dst, metaUnserved)
	}
	return dst
}

// Bits at the end of the record of the state.
const (
	metaUnserved = 1 << iota
	metaRules    // level and first revision follow, and at the end the fields of the topics
	metaOrigin   // the origin follows the first revision
	metaBudget   // the limits that need BudgetRules come before the fields of the topics
	metaSkips    // the skips follow the origin
	metaAll      = 1<<iota - 1
)

func (s *State) loadMeta(r *reader) {
	s.core.Index, s.core.Term, s.core.Revision, s.core.ClusterMS = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	s.core.Wall = r.Varint()
	s.clusterID = r.Text()
	s.setRetention(r.retention())
	s.replay.kept = r.Uvarint()
	s.events.dropped = dropped{r.Uvarint(), r.Varint()}
	if r.Len() == 0 {
		return
	}
	flags := r.Flags(metaAll)
	s.unserved = flags&metaUnserved != 0
	if flags&metaRules != 0 {
		if s.core.Rules = r.Uvarint32(); s.core.Rules > core.LatestRules {
			r.newer = s.core.Rules
		}
		s.first = r.Uvarint()
	}
	if flags&metaOrigin != 0 {
		s.origin = r.Uvarint()
	}
	if flags&metaSkips != 0 {
		s.skips.decode(r)
	}
	if flags&metaBudget != 0 {
		s.setRetention(r.budget(s.retention))
	}
	s.loadTopicMeta(r)
}

// Bits of the optional byte that follows the Certificate in an end record.
const (
	endDrained = 1 << iota
	endPinned
	endGranted // the time follows
)

func appendCertificateRecord(dst []byte, c *certificate) []byte {
	dst = record.AppendString(append(dst, record.Version), c.key)
	dst = lease.AppendEndRecord(binary.AppendUvarint(dst, c.ended), &c.EndRecord)
	if flags := record.Bit(c.drained, endDrained) | record.Bit(c.pinned, endPinned) | record.Bit(c.granted != 0, endGranted); flags != 0 {
		dst = append(dst, flags)
	}
	if c.granted != 0 {
		dst = binary.AppendVarint(dst, c.granted)
	}
	return dst
}

func (r *reader) certificateRecord() *certificate {
	c := &certificate{key: r.Text(), ended: r.Uvarint(), EndRecord: lease.ReadEndRecord(&r.Reader), stored: true}
	if r.Len() > 0 {
		flags := r.Flags(endDrained | endPinned | endGranted)
		c.drained, c.pinned = flags&endDrained != 0, flags&endPinned != 0
		if flags&endGranted != 0 {
			c.granted = r.Varint()
		}
	}
	return c
}
