package mail

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// floorKey is the key of the KindMeta record with mailroom.floor.
const floorKey = "floor"

func (s *Store) appendFloor(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, record.Version), s.floor)
}

func appendMailboxKey(dst []byte, name core.Identity) []byte {
	return append(record.AppendString(dst, name.NS), name.ID...)
}

// Bits of the record of a mailbox.
const (
	mailboxBehind = 1 << iota
	mailboxHeld   // heldUpTo follows
	mailboxUnread // unread follows
	mailboxAll    = 1<<iota - 1
)

// appendRecord appends the record of a mailbox, without the empty fields at its end. If the record
// ends with stale, the mailbox is behind.
func (b *mailbox) appendRecord(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, b.number, b.last, b.revision, b.forgotten.From, b.forgotten.To)

	flags := record.Bit(b.heldUpTo != 0, mailboxHeld) | record.Bit(b.unread != nil, mailboxUnread)
	hasFlags := flags != 0 || len(b.misses) > 0
	if b.behind || hasFlags {
		dst = binary.AppendUvarint(dst, b.stale)
	}
	if !hasFlags {
		return dst
	}

	dst = append(dst, flags|record.Bit(b.behind, mailboxBehind))
	if b.heldUpTo != 0 {
		dst = binary.AppendUvarint(dst, b.heldUpTo)
	}
	if b.unread != nil {
		dst = b.unread.append(dst)
	}
	return appendMisses(dst, b.misses)
}

// readMailbox reads what mailbox.appendRecord has appended after the version.
func readMailbox(r *record.Reader) mailbox {
	b := mailbox{
		number:    r.Uvarint(),
		last:      r.Uvarint(),
		revision:  r.Uvarint(),
		forgotten: readGap(r),
		marks:     stored,
	}
	if r.Len() > 0 {
		b.behind = true
		b.stale = r.Uvarint()
	}
	if r.Len() == 0 {
		return b
	}

	flags := r.Flags(mailboxAll)
	b.behind = flags&mailboxBehind != 0
	if flags&mailboxHeld != 0 {
		b.heldUpTo = r.Uvarint()
	}
	if flags&mailboxUnread != 0 {
		b.unread = readUnreadMail(r)
	}

	needsMisses := b.heldUpTo == 0 && b.unread == nil
	if needsMisses || r.Len() > 0 {
		b.misses = readMisses(r)
	}
	return b
}

// recordMarks has the mark for each bit of the record of a message, from the lowest.
var recordMarks = [8]mark{reasoned, copied, original, attributed, strict, personal, retained, blocking}

func (m mark) encode() (flags byte) {
	for bit, each := range &recordMarks {
		flags |= record.Bit(m&each != 0, 1<<bit)
	}
	return flags
}

func decodeMarks(flags byte) (m mark) {
	for bit, each := range &recordMarks {
		if flags&(1<<bit) != 0 {
			m |= each
		}
	}
	return m
}

// appendRecord appends the record of a message, without the mailbox and the first offset,
// which are in its key.
func (r *mailroom) appendRecord(dst []byte, slot uint32) []byte {
	m := r.at(slot)
	dst = append(dst, record.Version)
	dst = append(dst, m.id[:]...)
	dst = append(dst, byte(m.state), m.marks.encode())
	dst = record.AppendUvarints(dst, m.offset, m.until, m.due, uint64(m.ttl), uint64(m.size), uint64(m.attempts))

	if m.marks&retained != 0 {
		dst = binary.AppendUvarint(dst, r.failedAt[slot])
	}
	dst = r.appendSharing(dst, slot)
	return r.appendSender(dst, slot)
}

// readMessage reads the part of the record that is kept in the message itself.
func readMessage(r *record.Reader) message {
	m := message{
		id:       read16(r),
		state:    MessageState(r.Byte()),
		marks:    stored | decodeMarks(r.Byte()),
		offset:   r.Uvarint(),
		until:    r.Uvarint(),
		due:      r.Uvarint(),
		ttl:      r.Uvarint32(),
		size:     r.Uvarint32(),
		attempts: r.Uvarint32(),
	}

	if !m.isWellFormed() {
		r.Fail()
	}
	return m
}

// isWellFormed reports whether the state and the marks of a message fit together.
func (m *message) isWellFormed() bool {
	switch {
	case m.marks&(copied|original) == copied|original:
		return false
	case m.marks&blocking != 0:
		return m.state == MessagePending && m.marks&retained != 0
	case m.marks&(copied|attributed|personal|retained) != 0:
		return m.state == MessagePending || m.state == MessageDead
	}
	return m.state >= MessagePending && m.state <= MessageExpired
}

// read16 reads a MessageID or a BodyKey.
func read16(r *record.Reader) (b [16]byte) {
	copy(b[:], r.Next(len(b)))
	return b
}
