package registry

import "github.com/rollcall/rollcall/registry/record"

// FlushHistory does a part of the next Flush in advance: it passes about that many bytes of end
// records, events and deletions, and reports whether more may be left. The caller must write them in
// one transaction with the records of that Flush, and before them. FlushSize counts them until then.
func (s *State) FlushHistory(bytes int, put func(kind record.Kind, key, value []byte)) (more bool) {
	out := s.newFlushing(put)
	return out.putHistory(bytes)
}

// HistorySize returns the bytes of end records, events and deletions in FlushSize. FlushHistory does
// not reduce it.
func (s *State) HistorySize() int { return s.image.bytes }

func (f *flushing) putHistory(bytes int) (more bool) {
	m, g := &f.state.image, &f.state.events
	for ; bytes > 0 && len(m.certificates) > 0; m.certificates = m.certificates[1:] {
		f.putCertificate(m.certificates[0])
		bytes -= m.certificates[0].flushSize()
	}
	for i := g.indexAfter(g.stored); bytes > 0 && i < g.count; i++ {
		e := g.at(i)
		value := f.Keep(append(append(f.Buffer(), record.Version), e.record...))
		f.Put(record.KindEvent, f.appendKey(e.revision), value)
		g.stored, bytes = e.revision, bytes-int(e.record.weight())
	}
	for ; bytes > 0 && len(m.gone) > 0; m.gone = m.gone[1:] {
		f.Put(m.gone[0].kind, f.appendKey(m.gone[0].epoch), nil)
		bytes -= record.Overhead
	}
	return bytes <= 0
}

func (c *certificate) flushSize() int {
	return len(c.NS) + len(c.ID) + len(c.Service) + len(c.key) + len(c.Details) + len(c.Reason) + record.Overhead
}

// countHistory adds the bytes of a record, or subtracts those of one that was forgotten before it was
// flushed. The size stays positive, because the revision has to be written in any case.
func (m *image) countHistory(bytes int) {
	m.bytes = max(1, m.bytes+bytes)
}

// dropForgotten releases the oldest unflushed end records as far as they were forgotten.
func (m *image) dropForgotten() {
	for len(m.certificates) > 0 && !m.certificates[0].dirty {
		m.countHistory(-m.certificates[0].flushSize())
		m.certificates[0], m.certificates = nil, m.certificates[1:]
	}
}
