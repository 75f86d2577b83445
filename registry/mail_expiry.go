package registry

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// unlistMessages removes messages from the lists of their mailbox. They have to be all
// pending or all dead letters, and sorted by offset.
func (s *State) unlistMessages(b *mailbox, slots ...uint32) {
	if len(slots) == 0 {
		return
	}
	if s.mail.at(slots[0]).state == MessageDead {
		s.mail.removeFrom(&b.dead, slots...)
		s.mail.dead -= len(slots)
		b.deadBytes -= s.mail.bodyBytes(slots)
		return
	}
	s.mail.removeFrom(&b.pending, slots...)
	b.bytes -= s.mail.bodyBytes(slots)
	if len(b.nacked) > 0 {
		fresh := func(slot uint32) bool { return s.mail.at(slot).attempts == 0 }
		s.mail.removeFrom(&b.nacked, slices.DeleteFunc(slices.Clone(slots), fresh)...)
	}
}

// bodyBytes returns the total size of the bodies of some messages.
func (r *mailroom) bodyBytes(slots []uint32) (bytes uint64) {
	for _, slot := range slots {
		bytes += uint64(r.at(slot).size)
	}
	return bytes
}

// expireMessage ends a message or a dead letter whose time is over, or for which there is no
// room. Each counts as one change.
func (s *State) expireMessage(slot uint32) {
	b := s.mail.boxes[s.mail.at(slot).box]
	s.core.NextRevision()
	s.markMailboxChanged(b)
	s.unlistMessages(b, slot)
	s.makeTombstone(b, slot, MessageExpired)
}

// makeTombstone turns a message that is in no list any more into a tombstone with the current
// revision, and deletes its body.
func (s *State) makeTombstone(b *mailbox, slot uint32, state MessageState) {
	s.releaseMessage(b, slot)
	s.changeMessage(slot, func(m *message) {
		m.state, m.until, m.due, m.place = state, s.core.ClusterMS, s.core.Revision, 0
	})
	if state == MessageExpired {
		s.mail.insertInto(&b.lost, slot)
	}
	s.mail.queueTombstone(b, slot)
	s.entry.ended++
	s.trimTombstones(b, 2)
}

// releaseMessage frees the deadline, the body and the quota of a message that is in no list any more.
func (s *State) releaseMessage(b *mailbox, slot uint32) {
	s.mail.deadlines.Remove(slot)
	s.forgetReason(slot)
	s.uncharge(slot)
	s.releaseBody(slot)
	s.mail.uncountBody(slot)
	s.mail.recordOccupied(b)
}

// trimTombstones forgets the tombstones beyond the limit, but at most steps of them, so that
// one entry does not take long after the limit was lowered.
func (s *State) trimTombstones(b *mailbox, steps int) {
	keep := int(s.kept.Mail.Tombstones)
	for ; steps > 0 && b.tombstones > keep; steps-- {
		s.forgetTombstone(b)
	}
}

// queueTombstone appends a tombstone to the queue of its mailbox.
func (r *mailroom) queueTombstone(b *mailbox, slot uint32) {
	b.tombstones++
	if b.oldest == 0 {
		b.oldest, b.newest = slot+1, slot+1
		r.aging.Add(b.local)
		return
	}
	r.at(b.newest - 1).place = slot + 1
	b.newest = slot + 1
}

// forgetTombstone forgets the oldest tombstone of a mailbox. If the message expired, its
// offset becomes part of the mailbox's gap.
func (s *State) forgetTombstone(b *mailbox) {
	slot := b.oldest - 1
	m := s.mail.at(slot)
	if m.state == MessageExpired {
		s.mail.removeFrom(&b.lost, slot)
		s.widenGap(b, m.offset)
	}
	s.unqueueTombstone(b)
	s.forgetMessage(b, slot)
}

// forgetMessage removes a released message that is in no list or queue.
func (s *State) forgetMessage(b *mailbox, slot uint32) {
	m := s.mail.at(slot)
	s.core.Sum -= s.mail.digest(slot)
	s.image.mail.messageLost(s.mail.bodyKey(slot), m)
	s.mail.ids.Remove(s.mail.hash(b.local, m.id), slot)
	delete(s.mail.first, slot)
	delete(s.mail.receipts, slot)
	s.mail.releaseSlot(slot)
}

// widenGap adds the offset of an expired message to the gap of its mailbox.
func (s *State) widenGap(b *mailbox, offset uint64) {
	if !(planted && s.core.Faults.GapForgotten) {
		s.changeMailbox(b, func(b *mailbox) { b.forgotten = b.forgotten.including(offset) })
	}
}

// unqueueTombstone removes the oldest tombstone from the queue of its mailbox.
func (s *State) unqueueTombstone(b *mailbox) {
	b.tombstones--
	b.oldest = s.mail.at(b.oldest - 1).place
	if b.oldest != 0 {
		s.mail.aging.Fix(b.local)
		return
	}
	b.newest = 0
	s.mail.aging.Remove(b.local)
	if b.isEmpty() {
		s.mail.idle.Add(b.local)
	}
}

// including returns the smallest range that includes g and an offset.
func (g Gap) including(offset uint64) Gap {
	if g.To == 0 {
		return Gap{offset, offset}
	}
	return Gap{min(g.From, offset), max(g.To, offset)}
}

// mailSteps is how many messages one entry may expire, and how many tombstones and mailboxes
// it may forget, in addition to twice those that it makes. The rest waits for the next
// entry.
const mailSteps = 1000

// ageMail expires messages, and forgets tombstones and mailboxes, that exceed a limit as of
// the cluster time of the entry.
func (s *State) ageMail() {
	s.catchUpMailboxes()
	s.expireMail()
	forgotten := s.forgetTombstones()
	s.forgetMailboxes(mailSteps + forgotten)
	s.entry.sent, s.entry.ended, s.entry.scanned = 0, 0, 0
}

func (s *State) expireMail() {
	now := s.core.ClusterMS
	if planted && s.core.Faults.ExpireEarly {
		now += 5000
	}
	for range mailSteps + 2*s.entry.sent {
		slot, some := s.mail.deadlines.First()
		if !some || s.mail.at(slot).until > now {
			return
		}
		s.expireMessage(slot)
	}
}

func (s *State) forgetTombstones() (forgotten int) {
	keep := s.kept.Mail.TombstoneMS
	if planted && s.core.Faults.TombstonesDropped {
		keep = 0
	}
	for range mailSteps + 2*s.entry.ended {
		n, some := s.mail.aging.First()
		if !some || s.core.ClusterMS-s.mail.oldestTombstoneEnd(n) <= keep && !s.tooManyTombstones() {
			break
		}
		s.forgetTombstone(s.mail.boxes[n])
		forgotten++
	}
	return forgotten
}

// tooManyTombstones tells whether the tombstones of all mailboxes take more memory than their
// share.
func (s *State) tooManyTombstones() bool {
	return s.core.Rules >= 1 && s.mail.tombstoneWeight() > s.kept.Mail.TotalBytes/tombstoneShare
}

// oldestTombstoneEnd returns when the message of a mailbox's oldest tombstone ended.
func (r *mailroom) oldestTombstoneEnd(box uint32) uint64 { return r.at(r.boxes[box].oldest - 1).until }

func (s *State) forgetMailboxes(steps int) {
	keep := int(s.kept.Mail.Idle)
	for ; steps > 0 && s.mail.idle.Len() > keep; steps-- {
		n, _ := s.mail.idle.First()
		s.closeMailbox(s.mail.boxes[n])
	}
}

// gapsPerIdle is how many gaps of forgotten mailboxes are kept for each idle
// mailbox that may be remembered (MailLimits.Idle). One takes about 64 bytes.
const gapsPerIdle = 10

// forgottenGaps has the gaps of forgotten mailboxes, so that a reader learns of messages that
// expired unread also when its mailbox was forgotten meanwhile. It is used from rules level 1
// on.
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
		n, f.unused = f.unused[last], f.unused[:last]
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
	return digest.Mix(digest.Mix(digest.Mix(g.name, g.revision), g.From), g.To)
}

// keepGap remembers the gap of a mailbox that is about to be forgotten.
func (s *State) keepGap(b *mailbox) {
	if s.core.Rules == 0 || b.forgotten.To == 0 {
		return
	}
	g := forgottenGap{Gap: b.forgotten, name: b.name, revision: b.revision}
	if other := s.takeGap(b.name); other.To != 0 { // it belongs to another id with the same hash
		g.Gap = g.including(other.From).including(other.To)
	}
	s.mail.gaps.add(g)
	s.core.Sum += g.digest()
	s.image.mail.gapChanged(b.name)
	for steps := 2; steps > 0 && len(s.mail.gaps.names) > gapsPerIdle*int(s.kept.Mail.Idle); steps-- {
		oldest, _ := s.mail.gaps.oldest.First()
		s.takeGap(s.mail.gaps.list[oldest].name)
	}
}

// takeGap removes the gap of a forgotten mailbox from the remembered ones and returns it.
func (s *State) takeGap(name uint64) Gap {
	g := s.mail.gaps.find(name)
	if g.To != 0 {
		s.mail.gaps.remove(name)
		s.core.Sum -= g.digest()
		s.image.mail.gapChanged(name)
	}
	return g.Gap
}

// gapPrefix is the beginning of the keys of KindMeta records with the gaps of forgotten
// mailboxes. The name of the mailbox follows in eight bytes.
const gapPrefix = "gap"

func appendGapKey(name uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(gapPrefix), name)
}

func (g forgottenGap) appendRecord(dst []byte) []byte {
	dst = append(dst, record.Version)
	return record.AppendUvarints(dst, g.revision, g.From, g.To)
}

func (s *State) loadGap(key string, r *reader) error {
	g := forgottenGap{name: binary.BigEndian.Uint64([]byte(key[len(gapPrefix):])), revision: r.Uvarint()}
	g.Gap = Gap{r.Uvarint(), r.Uvarint()}
	if err := r.err(); err != nil {
		return err
	}
	if g.From == 0 || g.From > g.To || s.mail.gaps.find(g.name).To != 0 {
		return ErrInconsistent
	}
	s.mail.gaps.add(g)
	return nil
}
