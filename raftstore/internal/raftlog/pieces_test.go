package raftlog

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// TestALostPieceIsNoticed: if any piece of an entry is missing, the directory is
// refused at the next start, and the entry cannot be read.
func TestALostPieceIsNoticed(t *testing.T) {
	for piece := range uint32(4) {
		t.Run(fmt.Sprint(piece), func(t *testing.T) {
			dir := t.TempDir()
			s := openLog(t, dir)
			must(t, s.StoreLogs([]*raft.Log{storetest.Command(4, 1), storetest.Large(5, 3), storetest.Command(6, 1)}))
			must(t, s.db.Update(func(tx *bolt.Tx) error {
				return tx.Bucket([]byte(logBucket)).Delete(format.PieceKey(5, piece))
			}))
			s.cache = window{}
			if err := s.GetLog(5, new(raft.Log)); err == nil {
				t.Error("an entry without a piece was read")
			}
			must(t, s.Close())
			check := NewCheck(testOwner, 0)
			if err := boltfile.Verify(filepath.Join(dir, FileName), check.Visit, check.Finish); err == nil {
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
		must(t, s.StoreLog(storetest.Large(i+1, pieces)))
	}
	done, err := s.cutFrontChunk(entries - 1)
	must(t, err)
	if first := s.head.First; done || first < deleteChunk/(pieces+1) || first > deleteChunk/pieces+2 {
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
		must(t, s.StoreLog(storetest.Large(i+1, pieces)))
	}
	written := pageBytes(s) - before
	if most := int64(entries * pieces * format.LogPiece * 3 / 2); written > most {
		t.Errorf("%d bytes were written for %d", written, entries*pieces*format.LogPiece)
	}
}

func pageBytes(s *Store) int64 {
	stats := s.db.Stats().TxStats
	return stats.GetPageAlloc()
}
