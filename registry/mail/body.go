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
// [record.ErrMalformed].
func DecodeBody(value []byte) (Body, error) {
	r := record.NewReader(value)
	if r.Byte() != record.Version {
		return Body{}, fmt.Errorf("decode body: version: %w", record.ErrMalformed)
	}
	flags := r.Flags(bodyAll)
	b := Body{Binary: flags&bodyBinary != 0, From: r.Text()}
	if flags&bodyRecipient != 0 {
		b.Owner, b.Service = r.Text(), r.Text()
	}
	b.Wall, b.Data = r.Varint(), r.Rest()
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
