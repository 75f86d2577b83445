package mail

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// floorKey is the key of the KindMeta record with mailroom.floor.
const floorKey = "floor"

func (s *Store) appendFloor(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, record.Version), s.floor)
}

func appendMailboxKey(dst []byte, name Identity) []byte {
	return append(record.AppendString(dst, name.NS), name.ID...)
}

func (b *mailbox) appendRecord(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, b.number, b.last, b.revision, b.forgotten.From, b.forgotten.To)
	if b.behind || len(b.misses) > 0 {
		dst = binary.AppendUvarint(dst, b.stale)
	}
	if len(b.misses) > 0 {
		dst = appendMisses(append(dst, record.Bit(b.behind, 1)), b.misses)
	}
	return dst
}

func readMailbox(r *record.Reader) mailbox {
	b := mailbox{
		number: r.Uvarint(), last: r.Uvarint(), revision: r.Uvarint(),
		forgotten: Gap{r.Uvarint(), r.Uvarint()}, marks: stored,
	}
	if r.Len() > 0 {
		b.behind, b.stale = true, r.Uvarint()
	}
	if r.Len() > 0 {
		b.behind = r.Flags(1) != 0
		b.misses = readMisses(r)
	}
	return b
}

// Bits of the record of a message.
const (
	recordReasoned = 1 << iota
	recordCopied
	recordOriginal
	recordAttributed
	recordStrict
	recordAll = 1<<iota - 1
)

// appendRecord appends the record of a message, without the mailbox and the first offset,
// which are in its key.
func (r *mailroom) appendRecord(dst []byte, slot uint32) []byte {
	m := r.at(slot)
	dst = append(append(dst, record.Version), m.id[:]...)
	dst = append(dst, byte(m.state), record.Bit(m.marks&reasoned != 0, recordReasoned)|
		record.Bit(m.marks&copied != 0, recordCopied)|record.Bit(m.marks&original != 0, recordOriginal)|
		record.Bit(m.marks&attributed != 0, recordAttributed)|record.Bit(m.marks&strict != 0, recordStrict))
	dst = record.AppendUvarints(dst, m.offset, m.until, m.due, uint64(m.ttl), uint64(m.size), uint64(m.attempts))
	return r.appendSender(r.appendSharing(dst, slot), slot)
}

func readMessage(r *record.Reader) message {
	m := message{id: read16(r), state: MessageState(r.Byte()), marks: stored}
	flags := r.Flags(recordAll)
	if flags&recordReasoned != 0 {
		m.marks |= reasoned
	}
	if flags&recordStrict != 0 {
		m.marks |= strict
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

// read16 reads a MessageID or a BodyKey.
func read16(r *record.Reader) (b [16]byte) {
	copy(b[:], r.Next(len(b)))
	return b
}
