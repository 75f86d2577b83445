package registry

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// mailImage lists the changes of mailboxes and messages that the durable image lacks.
type mailImage struct {
	mailboxes map[Identity]bool // mailboxes that changed; true: the image has a record
	messages  []uint32          // slots of messages that changed; a slot may be free or reused since
	bodies    map[BodyKey][]byte
	reasons   map[BodyKey][]byte // nil: the reason was deleted
	gone      []mailRecord
	floor     bool            // the floor changed
	gaps      map[uint64]bool // names of mailboxes whose forgottenGap changed
	bytes     int
}

// mailRecord names a record of a message that the durable image has and must delete.
type mailRecord struct {
	kind Kind
	key  BodyKey
}

func (i *mailImage) init() {
	i.mailboxes = make(map[Identity]bool)
	i.bodies, i.reasons = make(map[BodyKey][]byte), make(map[BodyKey][]byte)
}

func (i *mailImage) mailboxChanged(b *mailbox) {
	if b.marks&dirty != 0 {
		return
	}
	b.marks |= dirty
	if _, known := i.mailboxes[b.Identity]; !known {
		i.mailboxes[b.Identity] = b.marks&stored != 0
		i.bytes += len(b.NS) + len(b.ID) + recordOverhead
	}
}

func (i *mailImage) messageChanged(slot uint32, m *message) {
	if m.marks&dirty == 0 {
		m.marks |= dirty
		i.messages = append(i.messages, slot)
		i.bytes += recordOverhead
	}
}

func (i *mailImage) gapChanged(name uint64) {
	if i.gaps == nil {
		i.gaps = make(map[uint64]bool)
	}
	if !i.gaps[name] {
		i.gaps[name] = true
		i.bytes += recordOverhead
	}
}

// keepBody keeps a new body in memory until the next Flush.
func (i *mailImage) keepBody(key BodyKey, record []byte) {
	i.bodies[key] = record
	i.bytes += len(record) + recordOverhead
}

// dropBody deletes the body of a message that ended. A body that no Flush has passed on yet
// is never written to the disk.
func (i *mailImage) dropBody(key BodyKey, m *message) {
	if record, ok := i.bodies[key]; ok {
		delete(i.bodies, key)
		i.bytes -= len(record) + recordOverhead
	} else if m.marks&stored != 0 {
		i.noteLost(KindBody, key)
	}
}

// messageLost notes that a message was forgotten, and its record has to be deleted.
func (i *mailImage) messageLost(key BodyKey, m *message) {
	if m.marks&stored != 0 {
		i.noteLost(KindMessage, key)
	}
}

func (i *mailImage) noteLost(kind Kind, key BodyKey) {
	i.gone = append(i.gone, mailRecord{kind, key})
	i.bytes += recordOverhead
}

// setReason replaces the reason of the last nack; nil deletes it.
func (i *mailImage) setReason(key BodyKey, record []byte, m *message) {
	if old, ok := i.reasons[key]; ok {
		i.bytes -= len(old) + recordOverhead
		delete(i.reasons, key)
	}
	if record != nil || m.marks&stored != 0 {
		i.reasons[key] = record
		i.bytes += len(record) + recordOverhead
	}
}

// keepReason keeps the reason of a nack. An empty one deletes the reason of the nack before.
func (s *State) keepReason(slot uint32, reason string) {
	if reason == "" {
		s.forgetReason(slot)
		return
	}
	m := s.mail.at(slot)
	s.image.mail.setReason(s.mail.bodyKey(slot), append([]byte{imageVersion}, reason...), m)
	m.marks |= reasoned
}

func (s *State) forgetReason(slot uint32) {
	if m := s.mail.at(slot); m.marks&reasoned != 0 {
		s.image.mail.setReason(s.mail.bodyKey(slot), nil, m)
		m.marks &^= reasoned
	}
}

// putMail passes the changes of mailboxes and messages.
func (f *flushing) putMail() {
	m := &f.state.image.mail
	for name, kept := range m.mailboxes {
		f.putMailbox(name, kept)
	}
	for _, slot := range m.messages {
		f.putMessage(slot)
	}
	for key, record := range m.reasons {
		f.put(KindReason, key[:], record)
	}
	for _, r := range m.gone {
		f.put(r.kind, r.key[:], nil)
	}
	for name := range m.gaps {
		if g := f.state.mail.gaps.find(name); g.To != 0 {
			f.put(KindMeta, appendGapKey(name), g.appendRecord(nil))
		} else {
			f.put(KindMeta, appendGapKey(name), nil)
		}
	}
	if m.floor {
		f.put(KindMeta, []byte(floorKey), f.state.appendFloor(nil))
	}
}

func (f *flushing) putMailbox(name Identity, kept bool) {
	b := f.state.mail.mailbox(name.NS, name.ID)
	if b == nil {
		if kept {
			f.put(KindMailbox, appendMailboxKey(nil, name), nil)
		}
		return
	}
	b.marks = stored
	f.put(KindMailbox, appendMailboxKey(nil, name), b.appendRecord(nil))
}

// putMessage passes a message that changed, and its body if it is new.
func (f *flushing) putMessage(slot uint32) {
	m := f.state.mail.at(slot)
	if m.offset == 0 || m.marks&dirty == 0 || planted && f.state.faults.AckUnsaved && m.state == MessageAcked {
		return
	}
	m.marks = m.marks&^dirty | stored
	key := f.state.mail.bodyKey(slot)
	start := f.reserveRoom()
	f.block = f.state.mail.appendRecord(f.block, slot)
	f.put(KindMessage, key[:], f.cutRecord(start))
	if body, ok := f.state.image.mail.bodies[key]; ok && !(planted && f.state.faults.BodyUnsaved) {
		f.put(KindBody, key[:], body)
	}
}

// floorKey is the key of the KindMeta record with mailroom.floor.
const floorKey = "floor"

func (s *State) appendFloor(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, imageVersion), s.mail.floor)
}

func appendMailboxKey(dst []byte, name Identity) []byte {
	return append(appendString(dst, name.NS), name.ID...)
}

func (b *mailbox) appendRecord(dst []byte) []byte {
	dst = append(dst, imageVersion)
	return appendUvarints(dst, b.number, b.last, b.revision, b.forgotten.From, b.forgotten.To)
}

func (r *reader) mailboxRecord() mailbox {
	return mailbox{
		number: r.uvarint(), last: r.uvarint(), revision: r.uvarint(),
		forgotten: Gap{r.uvarint(), r.uvarint()}, marks: stored,
	}
}

// appendRecord appends the record of a message, without the mailbox and the first offset,
// which are in its key.
func (r *mailroom) appendRecord(dst []byte, slot uint32) []byte {
	m := r.at(slot)
	dst = append(append(dst, imageVersion), m.id[:]...)
	dst = append(dst, byte(m.state), boolBit(m.marks&reasoned != 0, 1))
	return appendUvarints(dst, m.offset, m.until, m.due, uint64(m.ttl), uint64(m.size), uint64(m.attempts))
}

func (r *reader) messageRecord() message {
	m := message{id: r.messageID(), state: MessageState(r.byte()), marks: stored}
	if r.flags(1) != 0 {
		m.marks |= reasoned
	}
	m.offset, m.until, m.due = r.uvarint(), r.uvarint(), r.uvarint()
	m.ttl, m.size, m.attempts = r.uvarint32(), r.uvarint32(), r.uvarint32()
	if m.state < MessagePending || m.state > MessageExpired {
		r.fail()
	}
	return m
}

// appendBody returns the encoded body in a new slice.
func appendBody(b *Body, wall int64) []byte {
	dst := make([]byte, 0, len(b.Data)+len(b.From)+2*binary.MaxVarintLen64+2)
	dst = appendString(append(dst, imageVersion, boolBit(b.Binary, 1)), b.From)
	return append(binary.AppendVarint(dst, wall), b.Data...)
}

// DecodeBody decodes a record of KindBody. Data aliases it. The error is
// [ErrMalformed].
func DecodeBody(record []byte) (Body, error) {
	r := reader{data: record}
	if r.byte() != imageVersion {
		return Body{}, fmt.Errorf("decode body: version: %w", ErrMalformed)
	}
	b := Body{Binary: r.flags(1) != 0, From: r.string(), Wall: r.varint()}
	b.Data = r.rest()
	if err := r.err(); err != nil {
		return Body{}, fmt.Errorf("decode body: %w", err)
	}
	return b, nil
}

// DecodeReason decodes a record of KindReason. The error is [ErrMalformed].
func DecodeReason(record []byte) (string, error) {
	r := reader{data: record}
	if r.byte() != imageVersion {
		return "", fmt.Errorf("decode reason: version: %w", ErrMalformed)
	}
	return string(r.rest()), nil
}

// mailReplay is what a load of mailboxes needs until all records are there.
type mailReplay struct {
	numbers map[uint64]*loadedMailbox
	bodies  tally // the bodies in the image
	reasons tally // the reasons in the image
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
	t.sum += mix(binary.BigEndian.Uint64(key[:8]), binary.BigEndian.Uint64(key[8:]))
}

// loadMail loads one record of a mailbox or a message. Bodies and reasons are only counted,
// since they stay in the image.
func (s *State) loadMail(kind Kind, key []byte, r *reader) error {
	if kind == KindMailbox {
		return s.loadMailbox(key, r)
	}
	if len(key) != len(BodyKey{}) {
		return ErrMalformed
	}
	switch kind {
	case KindMessage:
		return s.loadMessage(BodyKey(key), r)
	case KindBody:
		s.replay.mail.bodies.add(BodyKey(key))
	case KindReason:
		s.replay.mail.reasons.add(BodyKey(key))
	}
	return nil
}

func (s *State) loadFloor(r *reader) error {
	s.mail.floor = r.uvarint()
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
	name := reader{data: key}
	who := Identity{NS: name.string()}
	who.ID = string(name.rest())
	v := r.mailboxRecord()
	if err := r.err(); err != nil || name.bad {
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
	if err := r.err(); err != nil || m.offset == 0 || first == 0 {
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
	return nil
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
	s.sum += s.mail.sumDigests()
	return nil
}

func (s *State) settleMailbox(number uint64, l *loadedMailbox) error {
	b := l.box
	if !l.named || number == 0 || number > b.revision || b.revision > s.revision || b.forgotten.To > b.last {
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
	return nil
}

// settleMessage puts a message into the lists of its mailbox, except for the queue of
// tombstones. It returns false if the message contradicts other records.
func (s *State) settleMessage(b *mailbox, slot uint32) bool {
	m := s.mail.at(slot)
	if _, twice := s.mail.find(b, m.id); twice || m.offset > b.last || s.mail.firstOffset(slot) > m.offset {
		return false
	}
	s.mail.ids.insert(s.mail.hash(b.local, m.id), slot)
	switch m.state {
	case MessagePending:
		s.settlePending(b, slot)
	case MessageDead:
		b.dead = append(b.dead, slot)
		b.deadBytes += uint64(m.size)
		s.settleLive(slot)
	case MessageExpired:
		b.lost = append(b.lost, slot)
		fallthrough
	default:
		return m.due <= s.revision && m.until <= s.clusterMS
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
	s.mail.countBody(slot)
	s.mail.deadlines.add(slot)
}

// settleTombstones queues the tombstones of a mailbox in the order in which their messages
// ended. A mailbox without messages and tombstones is idle.
func (s *State) settleTombstones(b *mailbox, slots []uint32) {
	slices.SortStableFunc(slots, func(x, y uint32) int { return cmp.Compare(s.mail.at(x).due, s.mail.at(y).due) })
	for _, slot := range slots {
		s.mail.queueTombstone(b, slot)
	}
	if b.isEmpty() {
		s.mail.idle.add(b.local)
	}
}

// bodyKeys returns the tally of the bodies that the image must have.
func (r *mailroom) bodyKeys() (t tally) {
	r.each(func(slot uint32, m *message) {
		if m.state == MessagePending || m.state == MessageDead {
			t.add(r.bodyKey(slot))
		}
	})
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
