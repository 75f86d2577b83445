package mail

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/record"
)

// Body is the content of a message. It is kept in the persisted state only, not in memory.
type Body struct {
	From   string
	Binary bool // Data is not JSON (body_b64)
	Data   []byte
	Wall   int64 // when the message was sent, in Unix milliseconds; set by the Store
	// Owner or Service is the recipient of a Deliver; set by the Store.
	Owner, Service string
}

// BodyKey is the key of the records of a message: the number of its mailbox and its first offset.
type BodyKey [16]byte

func newBodyKey(number, offset uint64) (k BodyKey) {
	binary.BigEndian.PutUint64(k[:8], number)
	binary.BigEndian.PutUint64(k[8:], offset)
	return k
}

// number returns the number of the mailbox.
func (k BodyKey) number() uint64 { return binary.BigEndian.Uint64(k[:8]) }

// offset returns the first offset of the message.
func (k BodyKey) offset() uint64 { return binary.BigEndian.Uint64(k[8:]) }

// Bits of the record of a body.
const (
	bodyBinary    = 1 << iota
	bodyRecipient // an owner and a service follow the sender
	bodyAll       = 1<<iota - 1
)

// encodeBody returns the record of a body in a new slice.
func encodeBody(b *Body, wall int64) []byte {
	size := len(b.Data) + len(b.From) + len(b.Owner) + len(b.Service) + 2*binary.MaxVarintLen64 + 2
	hasRecipient := b.Owner != "" || b.Service != ""
	flags := record.Bit(b.Binary, bodyBinary) | record.Bit(hasRecipient, bodyRecipient)

	dst := make([]byte, 0, size)
	dst = append(dst, record.Version, flags)
	dst = record.AppendString(dst, b.From)
	if hasRecipient {
		dst = record.AppendString(dst, b.Owner)
		dst = record.AppendString(dst, b.Service)
	}
	dst = binary.AppendVarint(dst, wall)
	return append(dst, b.Data...)
}

// DecodeBody decodes a record of KindBody. Body.Data aliases value. The error is
// [record.ErrMalformed].
func DecodeBody(value []byte) (Body, error) {
	r := record.NewReader(value)
	if r.Byte() != record.Version {
		return Body{}, fmt.Errorf("decode body: version: %w", record.ErrMalformed)
	}

	flags := r.Flags(bodyAll)
	b := Body{Binary: flags&bodyBinary != 0, From: r.Text()}
	if flags&bodyRecipient != 0 {
		b.Owner = r.Text()
		b.Service = r.Text()
	}
	b.Wall = r.Varint()
	b.Data = r.Rest()

	if err := r.Err(); err != nil {
		return Body{}, fmt.Errorf("decode body: %w", err)
	}
	return b, nil
}

// DecodeReason decodes a record of KindReason. The error is [record.ErrMalformed].
func DecodeReason(value []byte) (string, error) {
	r := record.NewReader(value)
	if r.Byte() != record.Version {
		return "", fmt.Errorf("decode reason: version: %w", record.ErrMalformed)
	}
	return string(r.Rest()), nil
}
