package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Flush calls put with every record that changed since the last Flush, and with the meta
// record, which has the index. A nil value means that the record has to be deleted.
// Renewals are no records; see Renewals. Keys and values belong to the caller. Flush
// passes each change once, so a caller whose transaction fails has to keep the records, or
// to give up the image.
func (s *State) Flush(put func(kind record.Kind, key, value []byte)) {
	w := record.NewWriter(s.FlushSize(), put)
	s.leases.Flush(w, s.locks.AppendLimit)
	s.history.Flush(w)
	s.leases.FlushNamed(w)
	for _, t := range s.topics {
		t.Flush(w)
	}
	s.locks.Flush(w)
	s.presence.Flush(w)
	w.Put(record.KindMeta, []byte(metaKey), s.appendMeta(nil))
}

// FlushSize returns about how many bytes Flush would pass now.
func (s *State) FlushSize() int {
	size := s.history.FlushSize() + s.leases.FlushSize() + s.locks.FlushSize() + s.presence.FlushSize()
	for _, t := range s.topics {
		size += t.FlushSize()
	}
	return size
}

// metaKey is the key of the record of KindMeta that has the index and the other fields of the state.
const metaKey = "state"

func (s *State) appendMeta(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, s.core.Index, s.core.Term, s.core.Revision, s.core.ClusterMS)
	dst = binary.AppendVarint(dst, s.core.Wall)
	dst = appendRetention(record.AppendString(dst, s.clusterID), s.retention)
	dst = s.history.AppendMeta(dst)
	if s.core.Rules > 0 {
		flags := metaRules | record.Bit(s.unserved, metaUnserved) | record.Bit(s.origin > 0, metaOrigin)
		flags |= record.Bit(s.skips.total > 0, metaSkips)
		dst = append(dst, flags|record.Bit(s.retention.hasBudget(), metaBudget))
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.core.Rules)), s.core.First)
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
	s.history.LoadMeta(&r.Reader)
	if r.Len() == 0 {
		return
	}
	flags := r.Flags(metaAll)
	s.unserved = flags&metaUnserved != 0
	if flags&metaRules != 0 {
		if s.core.Rules = r.Uvarint32(); s.core.Rules > core.LatestRules {
			r.newer = s.core.Rules
		}
		s.core.First = r.Uvarint()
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

// FlushHistory does a part of the next Flush in advance: it passes about that many bytes of end
// records, events and deletions, and reports whether more may be left. The caller must write them in
// one transaction with the records of that Flush, and before them. FlushSize counts them until then.
func (s *State) FlushHistory(bytes int, put func(kind record.Kind, key, value []byte)) (more bool) {
	return s.history.FlushPart(record.NewWriter(s.FlushSize(), put), bytes)
}
