package mail

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Miss says that a mailbox has lost a message to a service: its copy was skipped, or is dead or expired.
type Miss struct {
	Service  string // empty if it is no longer known
	Revision uint64 // of the latest loss
}

// maxMisses is the length of mailbox.misses. It is part of the rules.
const maxMisses = 4

// Misses returns the misses of a mailbox after a revision, oldest first.
func (r *Reader) Misses(ns, id string, after uint64) (misses []Miss) {
	b := r.mailbox(ns, id)
	if b == nil {
		return nil
	}

	for _, m := range b.misses {
		if m.Revision > after {
			misses = append(misses, m)
		}
	}
	return misses
}

// noteLostCopy records a miss if a message that is about to be dead or expired is a pending copy for a service.
func (s *Store) noteLostCopy(slot uint32) {
	m := s.at(slot)
	if m.marks&copied == 0 || m.state != MessagePending || s.isStale(slot) {
		return
	}

	home, known := s.homes[s.sources.get(slot).number()]
	service, isService := strings.CutPrefix(home, serviceMailbox)
	if isService || !known {
		s.noteMiss(s.boxes[m.box], service)
	}
}

// noteMiss records a miss in a mailbox, which may be nil. A full list merges its two oldest misses.
func (s *Store) noteMiss(b *mailbox, service string) {
	if b == nil || s.core.Rules < core.MissRules {
		return
	}

	s.changeMailbox(b, func(b *mailbox) {
		b.misses = slices.DeleteFunc(b.misses, func(m Miss) bool { return m.Service == service })
		if len(b.misses) == maxMisses {
			b.misses = slices.Delete(b.misses, 0, 1)
			b.misses[0].Service = ""
		}
		b.misses = append(b.misses, Miss{Service: service, Revision: s.core.Revision})
	})
	s.notifyReaders(b)
}

func appendMisses(dst []byte, misses []Miss) []byte {
	for _, m := range misses {
		dst = record.AppendString(dst, m.Service)
		dst = binary.AppendUvarint(dst, m.Revision)
	}
	return dst
}

// readMisses reads at least one miss, and then up to maxMisses or the end of the record.
func readMisses(r *record.Reader) (misses []Miss) {
	for {
		misses = append(misses, Miss{Service: r.Text(), Revision: r.Uvarint()})
		if r.Len() == 0 || len(misses) == maxMisses {
			return misses
		}
	}
}
