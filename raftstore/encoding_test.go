package raftstore

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
)

// large returns an entry that fills so many pieces and a few bytes more.
func large(index uint64, pieces int) *raft.Log {
	l := command(index, 1)
	l.Data = make([]byte, pieces*logPiece)
	for i := range l.Data {
		l.Data[i] = byte(i % 251)
	}
	return l
}

// TestALostPieceIsNoticed: if any piece of an entry is missing, the directory is
// refused at the next start, and the entry cannot be read.
func TestALostPieceIsNoticed(t *testing.T) {
	for piece := range uint32(4) {
		t.Run(fmt.Sprint(piece), func(t *testing.T) {
			dir := t.TempDir()
			s := openLog(t, dir)
			must(t, s.StoreLogs([]*raft.Log{command(4, 1), large(5, 3), command(6, 1)}))
			must(t, s.db.Update(func(tx *bolt.Tx) error {
				return tx.Bucket([]byte(logBucket)).Delete(pieceKey(5, piece))
			}))
			s.cache = logWindow{}
			if err := s.GetLog(5, new(raft.Log)); err == nil {
				t.Error("an entry without a piece was read")
			}
			must(t, s.close())
			check := &logCheck{owner: s.head.fileOwner, internalEntries: make(map[uint64]struct{})}
			if err := verifyFile(filepath.Join(dir, logName), check.visit, check.finish); err == nil {
				t.Error("a log without a piece was opened")
			}
		})
	}
}

// TestCuttingIsBoundedByPieces: large entries are deleted in several transactions. No
// transaction ends within an entry, and no piece is left.
func TestCuttingIsBoundedByPieces(t *testing.T) {
	s := openLog(t, t.TempDir())
	const entries, pieces = 60, 40
	for i := range uint64(entries) {
		must(t, s.StoreLog(large(i+1, pieces)))
	}
	done, err := s.cutFrontChunk(entries - 1)
	must(t, err)
	if first := s.head.first; done || first < deleteChunk/(pieces+1) || first > deleteChunk/pieces+2 {
		t.Fatalf("one transaction cut up to %d of %d entries of %d pieces, done %v", first, entries, pieces+1, done)
	}
	must(t, s.DeleteRange(1, entries-1))
	left := 0
	must(t, s.db.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte(logBucket)).ForEach(func(_, _ []byte) error { left++; return nil })
	}))
	if left != pieces+1 {
		t.Errorf("%d pieces are left, want those of the last entry, %d", left, pieces+1)
	}
}

// TestLargeEntriesAreWrittenOnce: storing large entries does not write earlier ones
// again. bbolt counts the bytes that it writes.
func TestLargeEntriesAreWrittenOnce(t *testing.T) {
	s := openLog(t, t.TempDir())
	const entries, pieces = 50, 16
	before := pageBytes(s)
	for i := range uint64(entries) {
		must(t, s.StoreLog(large(i+1, pieces)))
	}
	written := pageBytes(s) - before
	if most := int64(entries * pieces * logPiece * 3 / 2); written > most {
		t.Errorf("%d bytes were written for %d", written, entries*pieces*logPiece)
	}
}

func pageBytes(s *logStore) int64 {
	stats := s.db.Stats().TxStats
	return stats.GetPageAlloc()
}

// FuzzHeads decodes the heads of both databases and of a snapshot, and node.json. It
// corrects their checksums first, so that the decoders behind them are reached.
func FuzzHeads(f *testing.F) {
	own := fileOwner{"n1", "0123456789abcdef"}
	for kind, record := range [][]byte{
		(&logHead{fileOwner: own, first: 1, last: 2, stable: map[string][]byte{"CurrentTerm": {1}}}).encode(),
		(&imageHead{fileOwner: own, index: 3, chunks: 1}).encode(),
		frameHeader{Index: 1, ClusterID: "c"}.append(nil)[frameFixed:],
	} {
		f.Add(byte(kind), record[:len(record)-4])
	}
	f.Add(byte(2), append(append([]byte{frameVersion}, make([]byte, 24)...), 0x80, 0))                    // a padded length
	f.Add(byte(2), append(append([]byte{frameVersion + frameRules}, make([]byte, 24)...), 0, 0, 0, 0, 0)) // rules level 0
	f.Add(byte(3), nodeFile{Format: nodeFormat, Node: "n1"}.encode())
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		again, sealed, err := rehead(kind, bytes.Clone(b))
		if err == nil && !bytes.Equal(again, sealed) {
			t.Errorf("kind %d: %x is read as what would be %x", kind, sealed, again)
		}
	})
}

// rehead decodes a head and encodes it again.
func rehead(kind byte, b []byte) (again, sealed []byte, err error) {
	switch kind {
	case 0:
		sealed = appendChecksum(headKey, b)
		h, err := decodeLogHead(sealed)
		if err != nil {
			return nil, nil, err
		}
		second, err := decodeLogHead(h.encode()) // keys that are there twice or out of order are normalized
		return second.encode(), h.encode(), err
	case 1:
		sealed = appendChecksum(headKey, b)
		h, err := decodeImageHead(sealed)
		return h.encode(), sealed, err
	case 2:
		sealed = appendChecksum([]byte(frameMagic), b)
		h, err := decodeSnapshotHeader(sealed)
		return h.append(nil)[frameFixed:], sealed, err
	}
	n, err := decodeNodeFile(b)
	return n.encode(), b, err
}

// FuzzImageRecords decodes records and packed renewals of state.db.
func FuzzImageRecords(f *testing.F) {
	f.Add([]byte("key"), appendRecord(nil, 1, []byte("key"), []byte("value")), uint64(0), uint64(1))
	f.Add([]byte("key"), encodeChunk(0, 1, []byte("data")), uint64(0), uint64(1))
	f.Fuzz(func(t *testing.T, key, stored []byte, i, generation uint64) {
		if v, err := decodeRecord(1, key, stored); err == nil && !bytes.Equal(appendRecord(nil, 1, key, v), stored) {
			t.Errorf("record %x is %x", stored, v)
		}
		if v, err := decodeChunk(i, generation, stored); err == nil && !bytes.Equal(encodeChunk(i, generation, v), stored) {
			t.Errorf("chunk %x is %x", stored, v)
		}
	})
}
