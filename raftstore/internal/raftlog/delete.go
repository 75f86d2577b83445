package raftlog

import (
	"fmt"
	"maps"
	"math"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// deleteChunk bounds how many pieces one transaction deletes at the front of the log,
// so that appends do not wait long.
const deleteChunk = 1024

// DeleteRange deletes the entries from low to high, which must include the first or the
// last entry of the log. At the front it keeps entries that a lagging follower needs.
func (s *Store) DeleteRange(low, high uint64) error {
	first, last := s.Bounds()
	low, high = max(low, first), min(high, last)
	switch {
	case last == 0 || low > high || s.supersededBy.Load() != 0:
		return nil
	case low == first && high == last:
		return s.clear(high)
	case high == last:
		return s.cutBack(low)
	case low == first:
		return s.cutFront(s.lagging.removable(high, s.appended.Load()))
	}
	return fmt.Errorf("%w: entries %d to %d of %d to %d", errMiddle, low, high, first, last)
}

// clear deletes all entries up to high, the last one.
func (s *Store) clear(high uint64) error {
	if done, err := s.tryClear(high); done || err != nil {
		return err
	}
	return s.cutFront(high) // entries were appended in between
}

// tryClear removes every entry. It returns false, and does nothing, if high is no
// longer the last entry.
func (s *Store) tryClear(high uint64) (done bool, err error) {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.Head()
	if head.Last != high {
		return false, nil
	}
	head.First, head.Last = 0, 0
	if err := s.commit("log clear", &head, emptyLog); err != nil {
		return false, fmt.Errorf("clear the log: %w", err)
	}
	s.truncated = true
	s.forgetFrom(0)
	return true, nil
}

func emptyLog(tx *bolt.Tx) error {
	if err := tx.DeleteBucket([]byte(logBucket)); err != nil {
		return err
	}
	_, err := tx.CreateBucket([]byte(logBucket))
	return err
}

// cutBack deletes the entries from low to the end.
func (s *Store) cutBack(low uint64) error {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.Head()
	high := head.Last
	head.Last = low - 1
	err := s.commit("log cut", &head, func(tx *bolt.Tx) error {
		_, err := format.DeleteLogs(tx.Bucket([]byte(logBucket)), low, high, math.MaxInt)
		return err
	})
	if err != nil {
		return fmt.Errorf("delete the last entries of the log: %w", err)
	}
	s.truncated = true
	s.forgetFrom(low)
	return nil
}

// cutFront deletes the entries up to high, in several transactions.
func (s *Store) cutFront(high uint64) error {
	for {
		done, err := s.cutFrontChunk(high)
		if err != nil {
			return fmt.Errorf("delete old entries of the log: %w", err)
		}
		if done {
			return nil
		}
	}
}

// cutFrontChunk deletes up to deleteChunk pieces at the front. done says whether the
// log now begins after high.
func (s *Store) cutFrontChunk(high uint64) (done bool, err error) {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.Head()
	if head.Last <= high || head.First > high { // the log has changed in between
		return true, nil
	}
	err = s.commit("log cut", &head, func(tx *bolt.Tx) error {
		until, err := format.DeleteLogs(tx.Bucket([]byte(logBucket)), head.First, high, deleteChunk)
		head.First = until + 1
		return err
	})
	if err == nil {
		s.forgetBefore(head.First)
	}
	return head.First > high, err
}

// forgetFrom removes the entries from low to the end from memory.
func (s *Store) forgetFrom(low uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.cutBack(low)
	maps.DeleteFunc(s.internalEntries, func(i uint64, _ struct{}) bool { return i >= low })
}

// forgetBefore removes the entries before first from memory.
func (s *Store) forgetBefore(first uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.cutFront(first)
	maps.DeleteFunc(s.internalEntries, func(i uint64, _ struct{}) bool { return i < first })
}

// pieceOverhead is how many bytes a page needs for a piece of the log, beside the piece.
const pieceOverhead = 16 + format.PieceKeyLen

// EntriesWithin returns how many of the newest entries, at most limit and at least one, fit into so
// many bytes of raft.db.
func (s *Store) EntriesWithin(limit, bytes uint64) uint64 {
	if s.Usage().Live <= bytes {
		return limit
	}
	var entries, size uint64
	_ = s.view(func(tx *bolt.Tx) error { // fails only if the log is closed
		c := tx.Bucket([]byte(logBucket)).Cursor()
		for key, piece := c.Last(); key != nil && entries < limit; key, piece = c.Prev() {
			if size += uint64(len(piece) + pieceOverhead); size > bytes {
				return nil
			}
			if len(key) < format.PieceKeyLen {
				entries++
			}
		}
		entries = limit
		return nil
	})
	return max(entries, 1)
}
