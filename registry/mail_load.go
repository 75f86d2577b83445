package registry

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// mailReplay is what a load of mailboxes needs until all records are there.
type mailReplay struct {
	numbers map[uint64]*loadedMailbox
	bodies  tally          // the bodies in the image
	reasons tally          // the reasons in the image
	charges []loadedCharge // by slot
}

// loadedMailbox is a mailbox during a load. Its messages may come before its own record.
type loadedMailbox struct {
	box   *mailbox
	named bool     // its own record was loaded
	slots []uint32 // its messages
}

// tally is the number and a checksum of a set of keys, so that two sets can be compared.
type tally struct {
	count int
	sum   uint64
}

func (t *tally) add(key BodyKey) {
	t.count++
	t.sum += digest.Mix(binary.BigEndian.Uint64(key[:8]), binary.BigEndian.Uint64(key[8:]))
}

// loadMail loads one record of a mailbox or a message. Bodies and reasons are only counted,
// since they stay in the image.
func (s *State) loadMail(kind record.Kind, key []byte, r *reader) error {
	if kind == record.KindMailbox {
		return s.loadMailbox(key, r)
	}
	if len(key) != len(BodyKey{}) {
		return ErrMalformed
	}
	switch kind {
	case record.KindMessage:
		return s.loadMessage(BodyKey(key), r)
	case record.KindBody:
		s.replay.mail.bodies.add(BodyKey(key))
	case record.KindReason:
		s.replay.mail.reasons.add(BodyKey(key))
	}
	return nil
}

func (s *State) loadFloor(r *reader) error {
	s.mail.floor = r.Uvarint()
	return r.err()
}

// mailboxOfNumber returns the mailbox with a number, which it creates if there is none.
func (s *State) mailboxOfNumber(number uint64) *loadedMailbox {
	m := &s.replay.mail
	if m.numbers == nil {
		m.numbers = make(map[uint64]*loadedMailbox)
	}
	l := m.numbers[number]
	if l == nil {
		l = &loadedMailbox{box: new(mailbox)}
		s.mail.assignNumber(l.box)
		m.numbers[number] = l
	}
	return l
}

func (s *State) loadMailbox(key []byte, r *reader) error {
	name := newReader(key)
	who := Identity{NS: name.Text()}
	who.ID = string(name.Rest())
	v := r.mailboxRecord()
	if err := r.err(); err != nil || name.Failed() {
		return ErrMalformed
	}
	l := s.mailboxOfNumber(v.number)
	if l.named {
		return fmt.Errorf("two mailboxes of number %d: %w", v.number, ErrInconsistent)
	}
	l.named = true
	v.Identity, v.name, v.local = who, who.hash(), l.box.local
	*l.box = v
	s.mail.names[who] = v.local
	return nil
}

func (s *State) loadMessage(key BodyKey, r *reader) error {
	m := r.messageRecord()
	number, first := binary.BigEndian.Uint64(key[:8]), binary.BigEndian.Uint64(key[8:])
	if r.Failed() || m.offset == 0 || first == 0 {
		return ErrMalformed
	}
	l := s.mailboxOfNumber(number)
	slot := s.mail.takeSlot()
	m.box = l.box.local
	if m.offset != first {
		m.marks |= moved
		s.mail.first[slot] = first
	}
	*s.mail.at(slot) = m
	l.slots = append(l.slots, slot)
	s.mail.loadSharing(r, slot)
	s.loadSender(r, slot)
	return r.err()
}

// settleMail puts the loaded messages into their mailboxes and checks that all records fit
// together.
func (s *State) settleMail() error {
	for number, l := range s.replay.mail.numbers {
		if err := s.settleMailbox(number, l); err != nil {
			return fmt.Errorf("mailbox of number %d: %w", number, err)
		}
	}
	if len(s.mail.names) != len(s.replay.mail.numbers) {
		return fmt.Errorf("two mailboxes of one id: %w", ErrInconsistent)
	}
	if s.mail.bodyKeys() != s.replay.mail.bodies || s.mail.reasonKeys() != s.replay.mail.reasons {
		return fmt.Errorf("bodies or reasons do not belong to the messages: %w", ErrInconsistent)
	}
	s.core.Sum += s.mail.sumDigests()
	return nil
}

func (s *State) settleMailbox(number uint64, l *loadedMailbox) error {
	b := l.box
	if !l.named || number == 0 || number > b.revision || b.revision > s.core.Revision || b.forgotten.To > b.last || b.stale > b.last {
		return ErrInconsistent
	}
	slices.SortFunc(l.slots, func(a, b uint32) int { return cmp.Compare(s.mail.at(a).offset, s.mail.at(b).offset) })
	var tombstones []uint32
	for i, slot := range l.slots {
		if i > 0 && s.mail.at(l.slots[i-1]).offset == s.mail.at(slot).offset || !s.settleMessage(b, slot) {
			return fmt.Errorf("message of offset %d: %w", s.mail.at(slot).offset, ErrInconsistent)
		}
		if m := s.mail.at(slot); m.state == MessageAcked || m.state == MessageExpired {
			tombstones = append(tombstones, slot)
		}
	}
	s.settleTombstones(b, tombstones)
	s.mail.recordOccupied(b)
	s.linkLease(b)
	if b.behind {
		s.mail.behind.Add(b.local)
	}
	return nil
}

// settleMessage puts a message into the lists of its mailbox, except for the queue of
// tombstones. It returns false if the message contradicts other records.
func (s *State) settleMessage(b *mailbox, slot uint32) bool {
	m := s.mail.at(slot)
	if _, twice := s.mail.find(b, m.id); twice || m.offset > b.last || s.mail.firstOffset(slot) > m.offset {
		return false
	}
	s.mail.ids.Insert(s.mail.hash(b.local, m.id), slot)
	switch m.state {
	case MessagePending:
		s.settlePending(b, slot)
	case MessageDead:
		b.dead = append(b.dead, slot)
		s.mail.dead++
		b.deadBytes += uint64(m.size)
		s.settleLive(slot)
	case MessageExpired:
		b.lost = append(b.lost, slot)
		fallthrough
	default:
		return m.due <= s.core.Revision && m.until <= s.core.ClusterMS
	}
	return true
}

func (s *State) settlePending(b *mailbox, slot uint32) {
	m := s.mail.at(slot)
	b.pending = append(b.pending, slot)
	b.bytes += uint64(m.size)
	if m.attempts > 0 {
		b.nacked = append(b.nacked, slot)
	}
	s.settleLive(slot)
}

func (s *State) settleLive(slot uint32) {
	s.settleSender(slot)
	s.mail.countBody(slot)
	s.mail.retainBody(slot)
	s.mail.deadlines.Add(slot)
}

// settleTombstones queues the tombstones of a mailbox in the order in which their messages
// ended. A mailbox without messages and tombstones is idle.
func (s *State) settleTombstones(b *mailbox, slots []uint32) {
	slices.SortStableFunc(slots, func(x, y uint32) int { return cmp.Compare(s.mail.at(x).due, s.mail.at(y).due) })
	for _, slot := range slots {
		s.mail.queueTombstone(b, slot)
	}
	if b.isEmpty() {
		s.mail.idle.Add(b.local)
	}
}

// bodyKeys returns the tally of the bodies that the image must have.
func (r *mailroom) bodyKeys() (t tally) {
	r.each(func(slot uint32, m *message) {
		if (m.state == MessagePending || m.state == MessageDead) && m.marks&(copied|original) == 0 {
			t.add(r.bodyKey(slot))
		}
	})
	for key := range r.shares {
		t.add(key)
	}
	return t
}

// reasonKeys returns the tally of the reasons that the image must have.
func (r *mailroom) reasonKeys() (t tally) {
	r.each(func(slot uint32, m *message) {
		if m.marks&reasoned != 0 {
			t.add(r.bodyKey(slot))
		}
	})
	return t
}
