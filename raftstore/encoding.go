package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/registry"
	bolt "go.etcd.io/bbolt"
)

// errCorrupt is the cause in a DamageError when the checksum of a record is wrong, or
// the record cannot be decoded.
var errCorrupt = errors.New("wrong checksum or format")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendChecksum appends to b the CRC-32C of key and b.
func appendChecksum(key, b []byte) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, b))
}

// verifyChecksum checks the checksum that appendChecksum appended, and returns b
// without it.
func verifyChecksum(key, b []byte) ([]byte, error) {
	return verifyChecksumFrom(crc32.Checksum(key, castagnoli), b)
}

// verifyChecksumFrom is verifyChecksum for callers that have computed the checksum of
// the key already.
func verifyChecksumFrom(key uint32, b []byte) ([]byte, error) {
	n := len(b) - 4
	if n < 0 || crc32.Update(key, castagnoli, b[:n]) != binary.BigEndian.Uint32(b[n:]) {
		return nil, errCorrupt
	}
	return b[:n], nil
}

func indexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// reader decodes the fields of a record, one after the other. If a field is missing, it
// sets bad, and returns zero values from then on.
type reader struct {
	b   []byte
	bad bool
}

// takeBytes returns the next n bytes. It sets bad if there are fewer.
func (r *reader) takeBytes(n uint64) []byte {
	if r.bad || n > uint64(len(r.b)) {
		r.bad = true
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *reader) byte() byte {
	if b := r.takeBytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) uint32() uint32 {
	if b := r.takeBytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *reader) uint64() uint64 {
	if b := r.takeBytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || n > 1 && r.b[n-1] == 0 { // only the shortest form is ever written
		r.bad = true
		return 0
	}
	r.takeBytes(uint64(n))
	return v
}

func (r *reader) string() string { return string(r.takeBytes(r.uvarint())) }

// finish returns an error if a field was missing or if bytes are left over.
func (r *reader) finish() error {
	if r.bad || len(r.b) != 0 {
		return errCorrupt
	}
	return nil
}

// Each database has one head record, which every transaction updates. It names the node
// that owns the file and says which records the file must contain, so that a missing
// part is noticed.
const (
	headBucket  = "head"
	headVersion = 1
)

var headKey = []byte("head")

// fileOwner names the node that a file belongs to.
type fileOwner struct{ node, incarnation string }

// owner gives both kinds of heads the same method to return their owner.
func (o fileOwner) owner() fileOwner { return o }

func (o fileOwner) append(dst []byte) []byte {
	return appendString(appendString(dst, o.node), o.incarnation)
}

func (r *reader) owner() fileOwner { return fileOwner{node: r.string(), incarnation: r.string()} }

// logHead is the head of raft.db.
type logHead struct {
	fileOwner
	first, last uint64 // indexes of the first and last entry; both 0 when the log is empty
	// stable holds the values that Raft keeps beside its log: its term and its vote.
	// They are part of the head, because a missing record of their own would go
	// unnoticed.
	stable map[string][]byte
}

func (h *logHead) encode() []byte {
	b := h.fileOwner.append([]byte{headVersion})
	b = binary.BigEndian.AppendUint64(b, h.first)
	b = binary.BigEndian.AppendUint64(b, h.last)
	b = binary.AppendUvarint(b, uint64(len(h.stable)))
	for _, key := range slices.Sorted(maps.Keys(h.stable)) {
		b = appendString(b, key)
		b = appendString(b, string(h.stable[key]))
	}
	return appendChecksum(headKey, b)
}

func decodeLogHead(record []byte) (logHead, error) {
	r, err := decodeDatabaseHead(record)
	if err != nil {
		return logHead{}, err
	}
	h := logHead{fileOwner: r.owner(), first: r.uint64(), last: r.uint64(), stable: make(map[string][]byte)}
	for n := r.uvarint(); n > 0 && !r.bad; n-- {
		key := r.string()
		h.stable[key] = []byte(r.string())
	}
	return h, r.finish()
}

// imageHead is the head of state.db.
type imageHead struct {
	fileOwner
	index uint64 // of the last entry whose changes are in the records
	count uint64 // number of records
	sum   uint64 // sum of the records' hashes, modulo 2^64
	// renewals is the index that the packed renewals cover. They are stored in so many
	// chunks, and each chunk contains generation, which counts how often the renewals
	// were written.
	renewals, chunks, generation uint64
}

func (h *imageHead) encode() []byte {
	b := h.fileOwner.append([]byte{headVersion})
	for _, v := range [...]uint64{h.index, h.count, h.sum, h.renewals, h.chunks, h.generation} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return appendChecksum(headKey, b)
}

func decodeImageHead(record []byte) (imageHead, error) {
	r, err := decodeDatabaseHead(record)
	if err != nil {
		return imageHead{}, err
	}
	h := imageHead{
		fileOwner: r.owner(), index: r.uint64(), count: r.uint64(), sum: r.uint64(),
		renewals: r.uint64(), chunks: r.uint64(), generation: r.uint64(),
	}
	return h, r.finish()
}

// decodeDatabaseHead checks the checksum and the version of a head record, and returns a reader
// for its fields.
func decodeDatabaseHead(record []byte) (*reader, error) {
	b, err := verifyChecksum(headKey, record)
	if err != nil {
		return nil, fmt.Errorf("head: %w", err)
	}
	r := &reader{b: b}
	if v := r.byte(); v != headVersion {
		return nil, fmt.Errorf("head: format version %d is not known to this program", v)
	}
	return r, nil
}

const (
	logRecordVersion = 1
	// logRecordOverhead is the size of a record without its data: version, type, term,
	// time, length of the extensions, checksum.
	logRecordOverhead = 1 + 1 + 8 + 8 + 4 + 4
)

// encodeLog encodes a log entry: version, type, term, the time when the leader appended
// it (Unix nanoseconds, 0 if unknown), extensions, data, and a CRC-32C that also covers
// the index.
func encodeLog(l *raft.Log) []byte {
	b := make([]byte, 0, logRecordOverhead+len(l.Extensions)+len(l.Data))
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
	return appendChecksum(indexKey(l.Index), b)
}

// decodeLog decodes the record of the entry at index. The data of the entry share
// memory with record.
func decodeLog(index uint64, record []byte) (raft.Log, error) {
	b, err := verifyChecksum(indexKey(index), record)
	if err != nil {
		return raft.Log{}, fmt.Errorf("entry %d: %w", index, err)
	}
	r := reader{b: b}
	if v := r.byte(); v != logRecordVersion {
		return raft.Log{}, fmt.Errorf("entry %d: record version %d is not known to this program", index, v)
	}
	l := raft.Log{Index: index, Type: raft.LogType(r.byte()), Term: r.uint64()}
	if appended := int64(r.uint64()); appended != 0 {
		l.AppendedAt = time.Unix(0, appended)
	}
	l.Extensions = r.takeBytes(uint64(r.uint32()))
	l.Data = r.takeBytes(uint64(len(r.b)))
	if r.bad {
		return raft.Log{}, fmt.Errorf("entry %d: %w", index, errCorrupt)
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
// are the index and the number of the piece. After a piece of exactly logPiece bytes
// another piece follows, which may be empty. The checksum at the end of the record
// covers all pieces.
const (
	logPiece    = 4000 // bytes: two of them fill a leaf of two pages
	pieceKeyLen = 8 + 4
)

func pieceKey(index uint64, piece uint32) []byte {
	if piece == 0 {
		return indexKey(index)
	}
	return binary.BigEndian.AppendUint32(indexKey(index), piece)
}

// putRecord stores the record of one entry.
func putRecord(b *bolt.Bucket, index uint64, record []byte) error {
	for piece := uint32(0); ; piece++ {
		n := min(len(record), logPiece)
		if err := b.Put(pieceKey(index, piece), record[:n:n]); err != nil {
			return err
		}
		if n < logPiece {
			return nil
		}
		record = record[n:]
	}
}

// getRecord returns a copy of the record of one entry, nil if there is none. If a piece
// is missing, the checksum of the record is wrong.
func getRecord(b *bolt.Bucket, index uint64) (record []byte) {
	for piece := uint32(0); ; piece++ {
		part := b.Get(pieceKey(index, piece))
		record = append(record, part...)
		if len(part) != logPiece {
			return record
		}
	}
}

// deleteRecords deletes the entries from low to high. After the given number of pieces
// it stops at the end of an entry. It returns the index of the last entry that it
// deleted.
func deleteRecords(b *bolt.Bucket, low, high uint64, pieces int) (until uint64, err error) {
	c, from, end := b.Cursor(), indexKey(low), indexKey(high+1)
	until = low - 1
	for key, _ := c.Seek(from); key != nil && bytes.Compare(key, end) < 0; key, _ = c.Seek(from) {
		if pieces <= 0 && len(key) < pieceKeyLen {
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

const (
	kindPrefix     = "kind-"
	renewalsBucket = "renewals"
	// renewalsChunk is the size of one chunk of the packed renewals, in bytes.
	renewalsChunk = 1 << 20
)

func kindBucket(k registry.Kind) string { return fmt.Sprintf("%s%03d", kindPrefix, k) }

// parseKind returns the kind of the records in a bucket; ok is false for a bucket
// without records.
func parseKind(bucket string) (k registry.Kind, ok bool) {
	digits, ok := strings.CutPrefix(bucket, kindPrefix)
	if !ok || len(digits) != 3 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 8)
	return registry.Kind(n), err == nil
}

// appendRecord appends the stored form of a value. The checksum covers kind and key,
// too, so that a record under the key of another one is detected.
func appendRecord(dst []byte, k registry.Kind, key, value []byte) []byte {
	return binary.BigEndian.AppendUint32(append(dst, value...), crc32.Update(keyChecksum(k, key), castagnoli, value))
}

func decodeRecord(k registry.Kind, key, stored []byte) ([]byte, error) {
	value, err := verifyChecksumFrom(keyChecksum(k, key), stored)
	if err != nil {
		return nil, fmt.Errorf("record %x of kind %d: %w", key, k, err)
	}
	return value, nil
}

func keyChecksum(k registry.Kind, key []byte) uint32 {
	return crc32.Update(crc32.Checksum(kindByte(k), castagnoli), castagnoli, key)
}

// recordHash is the share of one stored record in the sum in the head. It combines two
// CRCs of different polynomials, because processors compute both in hardware.
func recordHash(k registry.Kind, key, stored []byte) uint64 {
	a := crc32.Update(crc32.Update(crc32.ChecksumIEEE(kindByte(k)), crc32.IEEETable, key), crc32.IEEETable, stored)
	b := crc32.Update(keyChecksum(k, key), castagnoli, stored)
	return uint64(a)<<32 | uint64(b)
}

// kindBytes holds one byte for each kind. A slice made for each checksum would be
// allocated on the heap.
var kindBytes = func() (all [256]byte) {
	for i := range all {
		all[i] = byte(i)
	}
	return all
}()

func kindByte(k registry.Kind) []byte { return kindBytes[k : int(k)+1] }

// The packed renewals are stored in chunks. Each chunk contains the generation in which
// it was written.

func chunkKey(i uint64) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }

func encodeChunk(i, generation uint64, data []byte) []byte {
	b := make([]byte, 0, len(data)+12)
	b = binary.BigEndian.AppendUint64(b, generation)
	return appendChecksum(chunkKey(i), append(b, data...))
}

// decodeChunk returns the data of chunk i. It fails if the chunk is of another
// generation.
func decodeChunk(i, generation uint64, stored []byte) ([]byte, error) {
	b, err := verifyChecksum(chunkKey(i), stored)
	if err != nil || len(b) < 8 || binary.BigEndian.Uint64(b) != generation {
		return nil, fmt.Errorf("chunk %d of the packed renewals: %w", i, errCorrupt)
	}
	return b[8:], nil
}
