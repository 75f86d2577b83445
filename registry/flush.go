package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Flush calls put with every record that changed since the last Flush, and with the meta
// record, which has the index. A nil value means that the record has to be deleted.
// Renewals are not records; see Renewals. Keys and values belong to the caller. Flush
// passes each change once, so a caller whose transaction fails has to keep the records, or
// to abandon the state DB.
func (s *State) Flush(put func(kind record.Kind, key, value []byte)) {
	w := record.NewWriter(s.FlushSize(), put)
	s.leases.Flush(w, s.locks.AppendContender)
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

// FlushHistory does a part of the next Flush in advance: it passes about that many bytes of end
// records, events and deletions, and reports whether more may be left. The caller must write them in
// one transaction with the records of that Flush, and before them. FlushSize counts them until then.
func (s *State) FlushHistory(bytes int, put func(kind record.Kind, key, value []byte)) (more bool) {
	return s.history.FlushPart(record.NewWriter(s.FlushSize(), put), bytes)
}

// metaKey is the key of the record of record.KindMeta that has the index and the other fields of the state.
const metaKey = "state"

// The flags at the end of the meta record.
const (
	metaUnserved = 1 << iota
	metaRules    // level and first revision follow, and at the end the fields of the topics
	metaOrigin   // the origin follows the first revision
	metaBudget   // the limits that need BudgetRules come before the fields of the topics
	metaSkips    // the skips follow the origin
	metaAll      = 1<<iota - 1
)

// appendMeta appends the meta record.
func (s *State) appendMeta(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, s.core.Index, s.core.Term, s.core.Revision, s.core.ClusterMS)
	dst = binary.AppendVarint(dst, s.core.Wall)
	dst = record.AppendString(dst, s.clusterID)
	dst = appendRetention(dst, s.retention)
	dst = s.history.AppendMeta(dst)

	// At rules level 0 the record ends here, with at most one flag.
	if s.core.Rules == 0 {
		if s.unserved {
			dst = append(dst, metaUnserved)
		}
		return dst
	}

	flags := metaRules |
		record.Bit(s.unserved, metaUnserved) |
		record.Bit(s.origin > 0, metaOrigin) |
		record.Bit(s.skips.total > 0, metaSkips) |
		record.Bit(s.retention.hasBudget(), metaBudget)
	dst = append(dst, flags)

	dst = binary.AppendUvarint(dst, uint64(s.core.Rules))
	dst = binary.AppendUvarint(dst, s.core.First)
	if s.origin > 0 {
		dst = binary.AppendUvarint(dst, s.origin)
	}
	if s.skips.total > 0 {
		dst = s.skips.encode(dst)
	}
	dst = appendBudget(dst, s.retention)
	return s.appendTopicMeta(dst)
}

// loadMeta reads what appendMeta has appended after the version.
func (s *State) loadMeta(r *reader) {
	s.core.Index = r.Uvarint()
	s.core.Term = r.Uvarint()
	s.core.Revision = r.Uvarint()
	s.core.ClusterMS = r.Uvarint()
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
		s.core.Rules = r.Uvarint32()
		if s.core.Rules > core.LatestRules {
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
