package mail

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// loading is the temporary state of a load. Loaded discards it.
type loading struct {
	numbers map[uint64]*loadedMailbox
	bodies  tally // the bodies in the persisted state
	reasons tally // the reasons in the persisted state
	senders loadedSenders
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
	t.sum += digest.Mix(key.number(), key.offset())
}

// LoadMeta reads what AppendMeta has appended.
func (s *Store) LoadMeta(r *record.Reader) {
	if s.core.Rules >= core.ReliableMailRules {
		s.expired = r.Uvarint()
	}
}

// Load adds a record of mail. Bodies and reasons are only counted, since they stay on the disk.
func (s *Store) Load(kind record.Kind, key []byte, r record.Reader) (bool, error) {
	isBodyKey := len(key) == len(BodyKey{})
	switch {
	case kind == record.KindMailbox:
		return true, s.loadMailbox(key, &r)
	case kind == record.KindMessage && isBodyKey:
		return true, s.loadMessage(BodyKey(key), &r)
	case kind == record.KindBody && isBodyKey:
		s.loading.bodies.add(BodyKey(key))
		return true, nil
	case kind == record.KindReason && isBodyKey:
		s.loading.reasons.add(BodyKey(key))
		return true, nil
	case kind == record.KindMeta && string(key) == floorKey:
		return true, s.loadFloor(&r)
	case kind == record.KindMeta && isGapKey(key):
		return true, s.loadGap(key, &r)
	}
	return false, nil
}

func (s *Store) loadFloor(r *record.Reader) error {
	s.floor = r.Uvarint()
	return r.Err()
}

// mailboxOfNumber returns the mailbox with a number, which it creates if there is none.
func (s *Store) mailboxOfNumber(number uint64) *loadedMailbox {
	m := &s.loading
	if m.numbers == nil {
		m.numbers = make(map[uint64]*loadedMailbox)
	}

	l := m.numbers[number]
	if l == nil {
		l = &loadedMailbox{box: new(mailbox)}
		s.assignNumber(l.box)
		m.numbers[number] = l
	}
	return l
}

func (s *Store) loadMailbox(key []byte, r *record.Reader) error {
	keyReader := record.NewReader(key)
	identity := core.Identity{NS: keyReader.Text()}
	identity.ID = string(keyReader.Rest())
	b := readMailbox(r)
	if r.Err() != nil || keyReader.Failed() {
		return record.ErrMalformed
	}

	l := s.mailboxOfNumber(b.number)
	if l.named {
		return fmt.Errorf("two mailboxes have the number %d: %w", b.number, record.ErrInconsistent)
	}
	l.named = true

	b.Identity = identity
	b.name = hashName(identity)
	b.local = l.box.local
	*l.box = b
	s.names[identity] = b.local
	return nil
}

func (s *Store) loadMessage(key BodyKey, r *record.Reader) error {
	m := readMessage(r)
	first := key.offset()
	if r.Failed() || m.offset == 0 || first == 0 {
		return record.ErrMalformed
	}

	l := s.mailboxOfNumber(key.number())
	slot := s.takeSlot()
	m.box = l.box.local
	if m.offset != first {
		m.marks |= moved
		s.first[slot] = first
	}
	*s.at(slot) = m
	l.slots = append(l.slots, slot)

	if m.marks&retained != 0 {
		s.failedAt[slot] = r.Uvarint()
	}
	s.loadSharing(r, slot)
	s.loadSender(r, slot)
	return r.Err()
}

// Loaded puts the loaded messages into their mailboxes and checks that all records fit
// together.
func (s *Store) Loaded() error {
	for number, l := range s.loading.numbers {
		if err := s.settleMailbox(number, l); err != nil {
			return fmt.Errorf("mailbox number %d: %w", number, err)
		}
	}

	if len(s.names) != len(s.loading.numbers) {
		return fmt.Errorf("two mailboxes have the same id: %w", record.ErrInconsistent)
	}
	if s.bodyKeys() != s.loading.bodies || s.reasonKeys() != s.loading.reasons {
		return fmt.Errorf("the stored bodies or nack reasons do not match the messages: %w", record.ErrInconsistent)
	}

	s.loading = loading{}
	return nil
}

// settleMailbox checks a loaded mailbox, and builds its lists and indexes.
func (s *Store) settleMailbox(number uint64, l *loadedMailbox) error {
	b := l.box
	revisionsAgree := number != 0 && number <= b.revision && b.revision <= s.core.Revision
	offsetsAgree := max(b.forgotten.To, b.stale, b.heldUpTo) <= b.last
	if !l.named || !revisionsAgree || !offsetsAgree {
		return record.ErrInconsistent
	}

	slices.SortFunc(l.slots, func(a, b uint32) int { return cmp.Compare(s.at(a).offset, s.at(b).offset) })
	var tombstones []uint32
	for i, slot := range l.slots {
		repeatsOffset := i > 0 && s.at(l.slots[i-1]).offset == s.at(slot).offset
		if repeatsOffset || !s.settleMessage(b, slot) {
			return fmt.Errorf("message at offset %d: %w", s.at(slot).offset, record.ErrInconsistent)
		}
		if m := s.at(slot); m.state == MessageAcked || m.state == MessageExpired {
			tombstones = append(tombstones, slot)
		}
	}
	l.slots = nil // the lists of the mailbox replace it
	s.settleTombstones(b, tombstones)

	s.recordOccupied(b)
	s.noteHome(b)
	s.linkLease(b)
	if b.unread != nil {
		s.withUnread++
	}
	if b.behind {
		s.behind.Add(b.local)
	}
	return nil
}

// settleMessage puts a message into the lists of its mailbox, except for the queue of
// tombstones. It returns false if the message contradicts other records.
func (s *Store) settleMessage(b *mailbox, slot uint32) bool {
	m := s.at(slot)
	_, isDuplicate := s.find(b, m.id)
	if isDuplicate || m.offset > b.last || s.firstOffset(slot) > m.offset {
		return false
	}

	s.ids.Insert(s.hash(b.local, m.id), slot)
	switch m.state {
	case MessagePending:
		s.listPending(b, slot)
		s.settleLive(slot)
	case MessageDead:
		s.listDead(b, slot)
		s.settleLive(slot)
	case MessageExpired:
		b.lost = append(b.lost, slot)
		fallthrough
	default:
		return m.due <= s.core.Revision && m.until <= s.core.ClusterMS
	}
	return true
}

// settleLive adds a loaded pending message or dead letter to the counts and the deadlines.
func (s *Store) settleLive(slot uint32) {
	s.settleSender(slot)
	s.countBody(slot)
	s.retainBody(slot)
	s.deadlines.Add(slot)
}

// settleTombstones queues the tombstones of a mailbox in the order in which their messages
// ended. A mailbox without messages and tombstones is idle.
func (s *Store) settleTombstones(b *mailbox, slots []uint32) {
	slices.SortStableFunc(slots, func(x, y uint32) int { return cmp.Compare(s.at(x).due, s.at(y).due) })
	for _, slot := range slots {
		s.queueTombstone(b, slot)
	}
	if b.isEmpty() {
		s.idle.Add(b.local)
	}
}

// bodyKeys returns the tally of the bodies that the persisted state must have.
func (r *mailroom) bodyKeys() (t tally) {
	r.each(func(slot uint32, m *message) {
		hasBody := m.state == MessagePending || m.state == MessageDead
		if hasBody && m.marks&(copied|original) == 0 {
			t.add(r.bodyKey(slot))
		}
	})
	for key := range r.shares {
		t.add(key)
	}
	return t
}

// reasonKeys returns the tally of the reasons that the persisted state must have.
func (r *mailroom) reasonKeys() (t tally) {
	r.each(func(slot uint32, m *message) {
		if m.marks&reasoned != 0 {
			t.add(r.bodyKey(slot))
		}
	})
	return t
}

// Restored makes every mailbox continue above all offsets that were ever assigned.
func (s *Store) Restored() {
	for _, b := range s.boxes {
		if b != nil {
			s.changeMailbox(b, func(b *mailbox) { b.last = s.core.Revision })
		}
	}
	s.RaiseFloor(s.core.Revision)
}
