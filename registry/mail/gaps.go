package mail

import (
	"bytes"
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/slotset"
	"github.com/rollcall/rollcall/registry/record"
)

// Gap is a range of offsets in which messages expired unread.
type Gap struct{ From, To uint64 }

// including returns the smallest range that includes g and an offset.
func (g Gap) including(offset uint64) Gap {
	if g.To == 0 {
		return Gap{From: offset, To: offset}
	}
	return Gap{From: min(g.From, offset), To: max(g.To, offset)}
}

func readGap(r *record.Reader) Gap {
	return Gap{
		From: r.Uvarint(),
		To:   r.Uvarint(),
	}
}

// widenGap adds the offset of an expired message to the gap of its mailbox.
func (s *Store) widenGap(b *mailbox, offset uint64) {
	s.changeMailbox(b, func(b *mailbox) { b.forgotten = b.forgotten.including(offset) })
}

// gapsPerIdle is how many gaps of forgotten mailboxes are kept for each idle
// mailbox that may be remembered (Limits.Idle). One takes about 64 bytes.
const gapsPerIdle = 10

// forgottenGaps has the gaps of forgotten mailboxes, so that a reader learns of messages that
// expired unread even if its mailbox was forgotten meanwhile. It is empty below core.MailGapRules.
type forgottenGaps struct {
	list   []forgottenGap
	unused []uint32          // free indexes of list
	names  map[uint64]uint32 // indexes of list by mailbox.name
	oldest slotset.Heap      // all used indexes, with the mailbox that changed first on top
}

type forgottenGap struct {
	Gap
	name     uint64 // of the mailbox: the hash of its identity
	revision uint64 // of the mailbox's last change; no two have the same
	place    uint32 // in oldest
}

func (f *forgottenGaps) init() {
	f.names = make(map[uint64]uint32)
	f.oldest = slotset.NewHeap(
		func(a, b uint32) bool { return f.list[a].revision < f.list[b].revision },
		func(n uint32) *uint32 { return &f.list[n].place },
	)
}

// add adds the gap of a mailbox that has none here yet.
func (f *forgottenGaps) add(g forgottenGap) {
	n := uint32(len(f.list))
	if last := len(f.unused) - 1; last >= 0 {
		n = f.unused[last]
		f.unused = f.unused[:last]
		f.list[n] = g
	} else {
		f.list = append(f.list, g)
	}

	f.names[g.name] = n
	f.oldest.Add(n)
}

// find returns the gap of a mailbox. If there is none, its range is 0 to 0.
func (f *forgottenGaps) find(name uint64) forgottenGap {
	if n, known := f.names[name]; known {
		return f.list[n]
	}
	return forgottenGap{}
}

func (f *forgottenGaps) remove(name uint64) {
	n := f.names[name]
	delete(f.names, name)
	f.oldest.Remove(n)
	f.unused = append(f.unused, n)
}

func (g forgottenGap) digest() uint64 {
	h := digest.Mix(g.name, g.revision)
	h = digest.Mix(h, g.From)
	return digest.Mix(h, g.To)
}

// keepGap remembers the gap of a mailbox that is about to be forgotten.
func (s *Store) keepGap(b *mailbox) {
	if s.core.Rules < core.MailGapRules || b.forgotten.To == 0 {
		return
	}

	g := forgottenGap{Gap: b.forgotten, name: b.name, revision: b.revision}
	other := s.takeGap(b.name)
	if other.To != 0 { // it belongs to another id with the same hash
		g.Gap = g.including(other.From).including(other.To)
	}

	s.gaps.add(g)
	s.core.Sum += g.digest()
	s.unflushed.gapChanged(b.name)

	keep := gapsPerIdle * int(s.limits.Idle)
	for steps := 2; steps > 0 && len(s.gaps.names) > keep; steps-- {
		oldest, _ := s.gaps.oldest.First()
		s.takeGap(s.gaps.list[oldest].name)
	}
}

// takeGap removes the gap of a forgotten mailbox from the remembered ones and returns it.
func (s *Store) takeGap(name uint64) Gap {
	g := s.gaps.find(name)
	if g.To != 0 {
		s.gaps.remove(name)
		s.core.Sum -= g.digest()
		s.unflushed.gapChanged(name)
	}
	return g.Gap
}

// gapPrefix is the beginning of the keys of KindMeta records with the gaps of forgotten
// mailboxes. The name of the mailbox follows in eight bytes.
const gapPrefix = "gap"

func encodeGapKey(name uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(gapPrefix), name)
}

func isGapKey(key []byte) bool {
	return len(key) == len(gapPrefix)+8 && bytes.HasPrefix(key, []byte(gapPrefix))
}

func (g forgottenGap) appendRecord(dst []byte) []byte {
	dst = append(dst, record.Version)
	return record.AppendUvarints(dst, g.revision, g.From, g.To)
}

func (s *Store) loadGap(key []byte, r *record.Reader) error {
	g := forgottenGap{
		name:     binary.BigEndian.Uint64(key[len(gapPrefix):]),
		revision: r.Uvarint(),
		Gap:      readGap(r),
	}
	if err := r.Err(); err != nil {
		return err
	}
	if g.From == 0 || g.From > g.To || s.gaps.find(g.name).To != 0 {
		return record.ErrInconsistent
	}

	s.gaps.add(g)
	return nil
}
