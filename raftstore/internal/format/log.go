package format

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
)

const (
	logRecordVersion = 1
	// LogRecordOverhead is the size of a record without its data: version, type, term,
	// time, length of the extensions, checksum.
	LogRecordOverhead = 1 + 1 + 8 + 8 + 4 + 4
)

// PayloadSize returns how many bytes an entry carries. The pieces of a backup are in
// the extensions, everything else is in the data.
func PayloadSize(l *raft.Log) int { return len(l.Data) + len(l.Extensions) }

// EncodeLog encodes a log entry: version, type, term, the time when the leader appended
// it (Unix nanoseconds, 0 if unknown), extensions, data, and a CRC-32C that also covers
// the index.
func EncodeLog(l *raft.Log) []byte {
	b := make([]byte, 0, LogRecordOverhead+len(l.Extensions)+len(l.Data))
	b = append(b, logRecordVersion, byte(l.Type))
	b = binary.BigEndian.AppendUint64(b, l.Term)
	var appended int64
	if !l.AppendedAt.IsZero() {
		appended = l.AppendedAt.UnixNano()
	}
	b = binary.BigEndian.AppendUint64(b, uint64(appended))
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Extensions)))
	b = append(b, l.Extensions...)
	b = append(b, l.Data...)
	return appendChecksum(IndexKey(l.Index), b)
}

// DecodeLog decodes the record of the entry at index. The data of the entry share
// memory with record.
func DecodeLog(index uint64, record []byte) (raft.Log, error) {
	b, err := verifyChecksum(IndexKey(index), record)
	if err != nil {
		return raft.Log{}, fmt.Errorf("entry %d: %w", index, err)
	}
	r := Reader{b: b}
	if v := r.Byte(); v != logRecordVersion {
		return raft.Log{}, fmt.Errorf("entry %d: record version %d is not known to this program", index, v)
	}
	l := raft.Log{Index: index, Type: raft.LogType(r.Byte()), Term: r.Uint64()}
	if appended := int64(r.Uint64()); appended != 0 {
		l.AppendedAt = time.Unix(0, appended)
	}
	l.Extensions = r.TakeBytes(uint64(r.Uint32()))
	l.Data = r.TakeBytes(uint64(len(r.b)))
	if r.bad {
		return raft.Log{}, fmt.Errorf("entry %d: %w", index, ErrCorrupt)
	}
	if len(l.Extensions) == 0 {
		l.Extensions = nil
	}
	return l, nil
}

// The record of a log entry is stored in pieces. bbolt never splits a leaf page of four
// items or fewer, however large they are, and rewrites a leaf page for every item that
// is added. So a log of whole records of 64 KiB would be written four times over.
//
// The key of the first piece is the index of the entry. The keys of the other pieces
// are the index and the number of the piece. After a piece of exactly LogPiece bytes
// another piece follows, which may be empty. The checksum at the end of the record
// covers all pieces.
const (
	LogPiece    = 4000 // bytes: two of them fill a leaf of two pages
	PieceKeyLen = 8 + 4
)

// PieceKey returns the key of one piece of an entry.
func PieceKey(index uint64, piece uint32) []byte {
	if piece == 0 {
		return IndexKey(index)
	}
	return binary.BigEndian.AppendUint32(IndexKey(index), piece)
}

// PutLog stores the record of one entry.
func PutLog(b *bolt.Bucket, index uint64, record []byte) error {
	for piece := uint32(0); ; piece++ {
		n := min(len(record), LogPiece)
		if err := b.Put(PieceKey(index, piece), record[:n:n]); err != nil {
			return err
		}
		if n < LogPiece {
			return nil
		}
		record = record[n:]
	}
}

// GetLog returns a copy of the record of one entry, nil if there is none. If a piece
// is missing, the checksum of the record is wrong.
func GetLog(b *bolt.Bucket, index uint64) (record []byte) {
	for piece := uint32(0); ; piece++ {
		part := b.Get(PieceKey(index, piece))
		record = append(record, part...)
		if len(part) != LogPiece {
			return record
		}
	}
}

// DeleteLogs deletes the entries from low to high. After the given number of pieces
// it stops at the end of an entry. It returns the index of the last entry that it
// deleted.
func DeleteLogs(b *bolt.Bucket, low, high uint64, pieces int) (until uint64, err error) {
	c, from, end := b.Cursor(), IndexKey(low), IndexKey(high+1)
	until = low - 1
	for key, _ := c.Seek(from); key != nil && bytes.Compare(key, end) < 0; key, _ = c.Seek(from) {
		if pieces <= 0 && len(key) < PieceKeyLen {
			return until, nil
		}
		until = binary.BigEndian.Uint64(key)
		from = append(from[:0], key...) // continue behind the deleted key
		if err := b.Delete(key); err != nil {
			return until, err
		}
		pieces--
	}
	return high, nil
}
