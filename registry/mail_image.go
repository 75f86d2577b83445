package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/internal/record"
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
	kind record.Kind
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
		i.bytes += len(b.NS) + len(b.ID) + record.Overhead
	}
}

func (i *mailImage) messageChanged(slot uint32, m *message) {
	if m.marks&dirty == 0 {
		m.marks |= dirty
		i.messages = append(i.messages, slot)
		i.bytes += record.Overhead
	}
}

func (i *mailImage) gapChanged(name uint64) {
	if i.gaps == nil {
		i.gaps = make(map[uint64]bool)
	}
	if !i.gaps[name] {
		i.gaps[name] = true
		i.bytes += record.Overhead
	}
}

// keepBody keeps a new body in memory until the next Flush.
func (i *mailImage) keepBody(key BodyKey, value []byte) {
	i.bodies[key] = value
	i.bytes += len(value) + record.Overhead
}

// dropBody deletes the body of a message that ended. A body that no Flush has passed on yet
// is never written to the disk.
func (i *mailImage) dropBody(key BodyKey, flushed bool) {
	if value, ok := i.bodies[key]; ok {
		delete(i.bodies, key)
		i.bytes -= len(value) + record.Overhead
	} else if flushed {
		i.noteLost(record.KindBody, key)
	}
}

// messageLost notes that a message was forgotten, and its record has to be deleted.
func (i *mailImage) messageLost(key BodyKey, m *message) {
	if m.marks&stored != 0 {
		i.noteLost(record.KindMessage, key)
	}
}

func (i *mailImage) noteLost(kind record.Kind, key BodyKey) {
	i.gone = append(i.gone, mailRecord{kind, key})
	i.bytes += record.Overhead
}

// setReason replaces the reason of the last nack; nil deletes it.
func (i *mailImage) setReason(key BodyKey, value []byte, m *message) {
	if old, ok := i.reasons[key]; ok {
		i.bytes -= len(old) + record.Overhead
		delete(i.reasons, key)
	}
	if value != nil || m.marks&stored != 0 {
		i.reasons[key] = value
		i.bytes += len(value) + record.Overhead
	}
}

// keepReason keeps the reason of a nack. An empty one deletes the reason of the nack before.
func (s *State) keepReason(slot uint32, reason string) {
	if reason == "" {
		s.forgetReason(slot)
		return
	}
	m := s.mail.at(slot)
	s.image.mail.setReason(s.mail.bodyKey(slot), append([]byte{record.Version}, reason...), m)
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
	for key, value := range m.reasons {
		f.Put(record.KindReason, key[:], value)
	}
	for _, r := range m.gone {
		f.Put(r.kind, f.appendBodyKey(r.key), nil)
	}
	for name := range m.gaps {
		if g := f.state.mail.gaps.find(name); g.To != 0 {
			f.Put(record.KindMeta, appendGapKey(name), g.appendRecord(nil))
		} else {
			f.Put(record.KindMeta, appendGapKey(name), nil)
		}
	}
	if m.floor {
		f.Put(record.KindMeta, []byte(floorKey), f.state.appendFloor(nil))
	}
}

func (f *flushing) appendBodyKey(key BodyKey) []byte {
	return f.Keep(append(f.Buffer(), key[:]...))
}

func (f *flushing) putMailbox(name Identity, kept bool) {
	b := f.state.mail.mailbox(name.NS, name.ID)
	if b == nil {
		if kept {
			f.Put(record.KindMailbox, appendMailboxKey(nil, name), nil)
		}
		return
	}
	b.marks = stored
	f.Put(record.KindMailbox, appendMailboxKey(nil, name), b.appendRecord(nil))
}

// putMessage passes a message that changed, and its body if it is new.
func (f *flushing) putMessage(slot uint32) {
	m := f.state.mail.at(slot)
	if m.offset == 0 || m.marks&dirty == 0 || planted && f.state.core.Faults.AckUnsaved && m.state == MessageAcked {
		return
	}
	m.marks = m.marks&^dirty | stored
	key := f.appendBodyKey(f.state.mail.bodyKey(slot))
	f.Put(record.KindMessage, key, f.Keep(f.state.mail.appendRecord(f.Buffer(), slot)))
	content := f.state.mail.contentKey(slot)
	if body, ok := f.state.image.mail.bodies[content]; ok && !(planted && f.state.core.Faults.BodyUnsaved) {
		f.Put(record.KindBody, f.appendBodyKey(content), body)
		delete(f.state.image.mail.bodies, content) // other messages may share it
	}
}

// floorKey is the key of the KindMeta record with mailroom.floor.
const floorKey = "floor"

func (s *State) appendFloor(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, record.Version), s.mail.floor)
}

func appendMailboxKey(dst []byte, name Identity) []byte {
	return append(record.AppendString(dst, name.NS), name.ID...)
}

func (b *mailbox) appendRecord(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, b.number, b.last, b.revision, b.forgotten.From, b.forgotten.To)
	if b.behind {
		dst = binary.AppendUvarint(dst, b.stale)
	}
	return dst
}

func (r *reader) mailboxRecord() mailbox {
	b := mailbox{
		number: r.Uvarint(), last: r.Uvarint(), revision: r.Uvarint(),
		forgotten: Gap{r.Uvarint(), r.Uvarint()}, marks: stored,
	}
	if r.Len() > 0 {
		b.behind, b.stale = true, r.Uvarint()
	}
	return b
}

// Bits of the record of a message.
const (
	recordReasoned = 1 << iota
	recordCopied
	recordOriginal
	recordAttributed
	recordAll = 1<<iota - 1
)

// appendRecord appends the record of a message, without the mailbox and the first offset,
// which are in its key.
func (r *mailroom) appendRecord(dst []byte, slot uint32) []byte {
	m := r.at(slot)
	dst = append(append(dst, record.Version), m.id[:]...)
	dst = append(dst, byte(m.state), record.Bit(m.marks&reasoned != 0, recordReasoned)|
		record.Bit(m.marks&copied != 0, recordCopied)|record.Bit(m.marks&original != 0, recordOriginal)|
		record.Bit(m.marks&attributed != 0, recordAttributed))
	dst = record.AppendUvarints(dst, m.offset, m.until, m.due, uint64(m.ttl), uint64(m.size), uint64(m.attempts))
	return r.appendSender(r.appendSharing(dst, slot), slot)
}

func (r *reader) messageRecord() message {
	m := message{id: r.messageID(), state: MessageState(r.Byte()), marks: stored}
	flags := r.Flags(recordAll)
	if flags&recordReasoned != 0 {
		m.marks |= reasoned
	}
	if flags&recordOriginal != 0 {
		m.marks |= original
	}
	if flags&recordCopied != 0 {
		if m.marks |= copied; m.marks&original != 0 || m.state > MessageDead {
			r.Fail()
		}
	}
	if flags&recordAttributed != 0 {
		if m.marks |= attributed; m.state > MessageDead {
			r.Fail()
		}
	}
	m.offset, m.until, m.due = r.Uvarint(), r.Uvarint(), r.Uvarint()
	m.ttl, m.size, m.attempts = r.Uvarint32(), r.Uvarint32(), r.Uvarint32()
	if m.state < MessagePending || m.state > MessageExpired {
		r.Fail()
	}
	return m
}

// Bits of the record of a body.
const (
	bodyBinary    = 1 << iota
	bodyRecipient // an owner and a service follow the sender
	bodyAll       = 1<<iota - 1
)

// appendBody returns the encoded body in a new slice.
func appendBody(b *Body, wall int64) []byte {
	dst := make([]byte, 0, len(b.Data)+len(b.From)+len(b.Owner)+len(b.Service)+2*binary.MaxVarintLen64+2)
	delivered := b.Owner != "" || b.Service != ""
	dst = record.AppendString(append(dst, record.Version, record.Bit(b.Binary, bodyBinary)|record.Bit(delivered, bodyRecipient)), b.From)
	if delivered {
		dst = record.AppendString(record.AppendString(dst, b.Owner), b.Service)
	}
	return append(binary.AppendVarint(dst, wall), b.Data...)
}

// DecodeBody decodes a record of KindBody. Data aliases it. The error is
// [ErrMalformed].
func DecodeBody(value []byte) (Body, error) {
	r := newReader(value)
	if r.Byte() != record.Version {
		return Body{}, fmt.Errorf("decode body: version: %w", ErrMalformed)
	}
	flags := r.Flags(bodyAll)
	b := Body{Binary: flags&bodyBinary != 0, From: r.Text()}
	if flags&bodyRecipient != 0 {
		b.Owner, b.Service = r.Text(), r.Text()
	}
	b.Wall, b.Data = r.Varint(), r.Rest()
	if err := r.err(); err != nil {
		return Body{}, fmt.Errorf("decode body: %w", err)
	}
	return b, nil
}

// DecodeReason decodes a record of KindReason. The error is [ErrMalformed].
func DecodeReason(value []byte) (string, error) {
	r := newReader(value)
	if r.Byte() != record.Version {
		return "", fmt.Errorf("decode reason: version: %w", ErrMalformed)
	}
	return string(r.Rest()), nil
}
