package format

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/registry/record"
)

// state.db has a bucket for each kind of record, and one for the packed renewals.
const (
	kindPrefix     = "kind-"
	RenewalsBucket = "renewals"
	// RenewalsChunk is the size of one chunk of the packed renewals, in bytes.
	RenewalsChunk = 1 << 20
)

// KindBucket returns the name of the bucket of a kind.
func KindBucket(k record.Kind) string { return fmt.Sprintf("%s%03d", kindPrefix, k) }

// ParseKind returns the kind of the records in a bucket; ok is false for a bucket
// without records.
func ParseKind(bucket string) (k record.Kind, ok bool) {
	digits, ok := strings.CutPrefix(bucket, kindPrefix)
	if !ok || len(digits) != 3 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 8)
	return record.Kind(n), err == nil
}

// AppendRecord appends the stored form of a value. The checksum covers kind and key,
// too, so that a record under the key of another one is detected.
func AppendRecord(dst []byte, k record.Kind, key, value []byte) []byte {
	return binary.BigEndian.AppendUint32(append(dst, value...), crc32.Update(keyChecksum(k, key), Castagnoli, value))
}

// DecodeRecord verifies a stored value, and returns it without its checksum.
func DecodeRecord(k record.Kind, key, stored []byte) ([]byte, error) {
	value, err := verifyChecksumFrom(keyChecksum(k, key), stored)
	if err != nil {
		return nil, fmt.Errorf("record %x of kind %d: %w", key, k, err)
	}
	return value, nil
}

func keyChecksum(k record.Kind, key []byte) uint32 {
	return crc32.Update(crc32.Checksum(kindByte(k), Castagnoli), Castagnoli, key)
}

// RecordHash is the share of one stored record in the sum in the head. It combines two
// CRCs of different polynomials, because CPUs compute both in hardware.
func RecordHash(k record.Kind, key, stored []byte) uint64 {
	a := crc32.Update(crc32.Update(crc32.ChecksumIEEE(kindByte(k)), crc32.IEEETable, key), crc32.IEEETable, stored)
	b := crc32.Update(keyChecksum(k, key), Castagnoli, stored)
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

func kindByte(k record.Kind) []byte { return kindBytes[k : int(k)+1] }

// ChunkKey returns the key of chunk i of the packed renewals.
func ChunkKey(i uint64) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }

// EncodeChunk returns the stored form of chunk i, with the generation in which it was written.
func EncodeChunk(i, generation uint64, data []byte) []byte {
	b := make([]byte, 0, len(data)+12)
	b = binary.BigEndian.AppendUint64(b, generation)
	return appendChecksum(ChunkKey(i), append(b, data...))
}

// DecodeChunk returns the data of chunk i. It fails if the chunk is of another
// generation.
func DecodeChunk(i, generation uint64, stored []byte) ([]byte, error) {
	b, err := verifyChecksum(ChunkKey(i), stored)
	if err != nil || len(b) < 8 || binary.BigEndian.Uint64(b) != generation {
		return nil, fmt.Errorf("chunk %d of the lease renewals: %w", i, ErrCorrupt)
	}
	return b[8:], nil
}
