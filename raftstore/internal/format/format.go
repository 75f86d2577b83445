// Package format encodes what the store keeps on disk: the heads and records of raft.db and state.db,
// and the stream of a snapshot or backup. Everything has a checksum.
// Released versions read these bytes, so a change needs a new version number.
package format

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// ErrCorrupt is returned when the checksum of a record is wrong, or
// the record cannot be decoded.
var ErrCorrupt = errors.New("wrong checksum or format")

// Castagnoli is the table of all checksums of the store.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendChecksum appends to b the CRC-32C of key and b.
func appendChecksum(key, b []byte) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(key, Castagnoli), Castagnoli, b))
}

// verifyChecksum checks the checksum that appendChecksum appended, and returns b
// without it.
func verifyChecksum(key, b []byte) ([]byte, error) {
	return verifyChecksumFrom(crc32.Checksum(key, Castagnoli), b)
}

// verifyChecksumFrom is verifyChecksum for callers that have computed the checksum of
// the key already.
func verifyChecksumFrom(key uint32, b []byte) ([]byte, error) {
	n := len(b) - 4
	if n < 0 || crc32.Update(key, Castagnoli, b[:n]) != binary.BigEndian.Uint32(b[n:]) {
		return nil, ErrCorrupt
	}
	return b[:n], nil
}

// IndexKey returns a key that sorts by index.
func IndexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// AppendString appends a string after its length.
func AppendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// Reader decodes the fields of a record, one after the other. If a field is missing, it
// returns zero values from then on, and Finish fails.
type Reader struct {
	b   []byte
	bad bool
}

// NewReader returns a reader of b. The fields that it returns share memory with b.
func NewReader(b []byte) *Reader { return &Reader{b: b} }

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.b) }

// TakeBytes returns the next n bytes, or nil if there are fewer.
func (r *Reader) TakeBytes(n uint64) []byte {
	if r.bad || n > uint64(len(r.b)) {
		r.bad = true
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if b := r.TakeBytes(1); b != nil {
		return b[0]
	}
	return 0
}

// Uint32 reads a big-endian number.
func (r *Reader) Uint32() uint32 {
	if b := r.TakeBytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// Uint64 reads a big-endian number.
func (r *Reader) Uint64() uint64 {
	if b := r.TakeBytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// Uvarint reads a number of variable length.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || n > 1 && r.b[n-1] == 0 { // only the shortest form is ever written
		r.bad = true
		return 0
	}
	r.TakeBytes(uint64(n))
	return v
}

// Text reads what AppendString has written.
func (r *Reader) Text() string { return string(r.TakeBytes(r.Uvarint())) }

// Finish returns an error if a field was missing or if bytes are left over.
func (r *Reader) Finish() error {
	if r.bad || len(r.b) != 0 {
		return ErrCorrupt
	}
	return nil
}
