package raftstore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
)

const logBucket = "log"

var (
	errGap    = errors.New("entries do not continue the log")
	errMiddle = errors.New("entries in the middle of the log cannot be deleted")
)

// logStore keeps Raft's log in bbolt. It writes each batch of entries in one
// transaction, under sequential keys. Each record has a checksum, and a head record
// says which entries must be there.
//
// It implements raft.LogStore, raft.MonotonicLogStore and raft.StableStore.
type logStore struct {
	db   *bolt.DB
	disk *watchdog

	writeLock channelLock // held while the file is written
	// truncated is set from a deletion of the last entry until the next append. Raft
	// believes in the deleted entries until then. writeLock guards it.
	truncated bool
	// supersededBy is the index of the snapshot that replaces all entries, or 0; see supersede.
	supersededBy atomic.Uint64

	mu              sync.RWMutex // guards the fields below; never held during I/O
	head            logHead      // as it is on disk
	cache           logWindow
	internalEntries map[uint64]struct{} // no-op and barrier entries, which Raft never gives to the state machine

	lagging laggingFollowers

	// appended counts the bytes of all records that this process has stored, and of
	// those that it found after the last snapshot when it started.
	appended atomic.Uint64
	onGrown  func() // called after appended grew; may be nil
	onAppend func() // called before entries are stored; may be nil
}

var (
	_ raft.LogStore          = (*logStore)(nil)
	_ raft.MonotonicLogStore = (*logStore)(nil)
	_ raft.StableStore       = (*logStore)(nil)
)

func newLogStore(db *bolt.DB, found *logCheck, disk *watchdog) *logStore {
	s := &logStore{db: db, disk: disk, writeLock: newChannelLock(), head: found.head, internalEntries: found.internalEntries}
	s.appended.Store(found.bytes)
	return s
}

// IsMonotonic tells Raft that the log must have no gaps. So after Raft has installed a
// snapshot, it removes all entries instead of leaving a gap.
func (s *logStore) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, 0 for an empty log.
func (s *logStore) FirstIndex() (uint64, error) {
	first, _ := s.bounds()
	return first, nil
}

// LastIndex returns the index of the last entry, 0 for an empty log.
func (s *logStore) LastIndex() (uint64, error) {
	_, last := s.bounds()
	return last, nil
}

func (s *logStore) bounds() (first, last uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.head.first, s.head.last
}

// entryCount returns the number of entries in the log.
func (s *logStore) entryCount() uint64 {
	first, last := s.bounds()
	if first == 0 {
		return 0
	}
	return last - first + 1
}

// GetLog reads one entry, or returns raft.ErrLogNotFound.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	if s.readCached(index, l) {
		return nil
	}
	if first, last := s.bounds(); index < first || index > last || index == 0 {
		return raft.ErrLogNotFound
	}
	found := false
	err := s.disk.read("log read", func() error {
		return s.db.View(func(tx *bolt.Tx) (err error) {
			found, err = readLog(tx, index, l)
			return err
		})
	})
	if err == nil && !found { // the entry was removed in between, which is no error of the disk
		return raft.ErrLogNotFound
	}
	return err
}

// contains reports whether the log has a valid entry at index.
func (s *logStore) contains(index uint64) bool {
	first, last := s.bounds()
	return first != 0 && first <= index && index <= last && s.supersededBy.Load() == 0
}

// supersede notes that an installed snapshot, which ends at index, replaces the log.
//
// Raft deletes the log next, but keeps its last index in memory. If that is not below the
// snapshot's, Raft looks for the deleted entries and rejects every append (see also
// hashicorp/raft#697). So such a log stays readable until the next append replaces it. Its
// entries from index on conflict with every leader's, so they are never applied. After a
// restart, dropSupersededLog recognizes the log by its entry at index.
func (s *logStore) supersede(index uint64) {
	if _, last := s.bounds(); last < index {
		index = 0
	}
	s.supersededBy.Store(index)
}

func (s *logStore) readCached(index uint64, l *raft.Log) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cache.get(index, l)
}

func readLog(tx *bolt.Tx, index uint64, l *raft.Log) (found bool, err error) {
	record := getRecord(tx.Bucket([]byte(logBucket)), index)
	if record == nil {
		return false, nil
	}
	*l, err = decodeLog(index, record)
	return true, err
}

// StoreLog stores one entry.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries and returns when they are on disk. The entries must
// continue the log without a gap; an empty log may begin at any index.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	if s.onAppend != nil {
		s.onAppend()
	}
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head, err := s.headAfter(logs)
	if err != nil {
		return err
	}
	records, size := encodeLogs(logs)
	superseded := s.supersededBy.Load() != 0
	err = s.commit("log append", &head, func(tx *bolt.Tx) error {
		if superseded {
			if err := emptyLog(tx); err != nil {
				return err
			}
		}
		return putLogs(tx, logs, records)
	})
	if err != nil {
		if s.truncated { // only a restart makes Raft read the end of its log again
			s.disk.reportFatal(fmt.Errorf("%w: log append: %w", ErrDisk, err))
		}
		return fmt.Errorf("append to the log: %w", err)
	}
	s.truncated = false
	if superseded {
		s.forgetFrom(0)
		s.supersededBy.Store(0)
	}
	s.entriesStored(logs, size)
	return nil
}

// headAfter returns the head that the log will have after the entries were appended.
func (s *logStore) headAfter(logs []*raft.Log) (logHead, error) {
	head := s.currentHead()
	next := head.last + 1
	if snapshot := s.supersededBy.Load(); snapshot != 0 {
		next = snapshot + 1
		head.first = next
	} else if head.last == 0 {
		next = logs[0].Index
		head.first = next
	}
	for _, l := range logs {
		if l.Index != next || l.Index == 0 {
			return head, fmt.Errorf("%w: entry %d, expected %d", errGap, l.Index, next)
		}
		next++
	}
	head.last = next - 1
	return head, nil
}

func encodeLogs(logs []*raft.Log) (records [][]byte, size uint64) {
	records = make([][]byte, len(logs))
	for i, l := range logs {
		records[i] = encodeLog(l)
		size += uint64(len(records[i]))
	}
	return records, size
}

func putLogs(tx *bolt.Tx, logs []*raft.Log, records [][]byte) error {
	b := tx.Bucket([]byte(logBucket))
	b.FillPercent = 1 // keys only grow, so that no page needs room for later records
	for i, l := range logs {
		if err := putRecord(b, l.Index, records[i]); err != nil {
			return err
		}
	}
	return nil
}

// entriesStored updates the memory after entries were written.
func (s *logStore) entriesStored(logs []*raft.Log, size uint64) {
	s.mu.Lock()
	for _, l := range logs {
		s.cache.push(l)
		s.rememberInternalEntry(l.Index, l.Type)
	}
	s.mu.Unlock()
	s.appended.Add(size)
	if s.onGrown != nil {
		s.onGrown()
	}
}

// rememberInternalEntry remembers the entry if it is of a type that Raft never gives to
// the state machine.
func (s *logStore) rememberInternalEntry(index uint64, t raft.LogType) {
	if t == raft.LogNoop || t == raft.LogBarrier {
		s.internalEntries[index] = struct{}{}
	}
}

// skipInternalEntries returns the highest index, at most limit, up to which only
// internal entries follow after applied.
func (s *logStore) skipInternalEntries(applied, limit uint64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for applied < limit {
		if _, ok := s.internalEntries[applied+1]; !ok {
			break
		}
		applied++
	}
	return applied
}

// commit runs one transaction, and makes head the current one when the transaction is
// on disk.
func (s *logStore) commit(op string, head *logHead, change func(*bolt.Tx) error) error {
	err := s.disk.write(op, func() error {
		return s.db.Update(func(tx *bolt.Tx) error {
			if err := change(tx); err != nil {
				return err
			}
			failAt(op, "inside")
			return tx.Bucket([]byte(headBucket)).Put(headKey, head.encode())
		})
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.head = *head
	s.mu.Unlock()
	return nil
}

func (s *logStore) currentHead() logHead {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.head
}

// unmap releases the memory of the pages that were read.
func (s *logStore) unmap() error { return s.db.View(unmap) }

func (s *logStore) close() error { return s.db.Close() }

// deleteChunk bounds how many pieces one transaction deletes at the front of the log,
// so that appends do not wait long.
const deleteChunk = 1024

// DeleteRange deletes the entries from low to high, which must include the first or the
// last entry of the log. At the front it keeps entries that a lagging follower needs.
func (s *logStore) DeleteRange(low, high uint64) error {
	first, last := s.bounds()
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
func (s *logStore) clear(high uint64) error {
	if done, err := s.tryClear(high); done || err != nil {
		return err
	}
	return s.cutFront(high) // entries were appended in between
}

// tryClear removes every entry. It returns false, and does nothing, if high is no
// longer the last entry.
func (s *logStore) tryClear(high uint64) (done bool, err error) {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.currentHead()
	if head.last != high {
		return false, nil
	}
	head.first, head.last = 0, 0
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
func (s *logStore) cutBack(low uint64) error {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.currentHead()
	high := head.last
	head.last = low - 1
	err := s.commit("log cut", &head, func(tx *bolt.Tx) error {
		_, err := deleteRecords(tx.Bucket([]byte(logBucket)), low, high, math.MaxInt)
		return err
	})
	if err != nil {
		return fmt.Errorf("cut the end of the log: %w", err)
	}
	s.truncated = true
	s.forgetFrom(low)
	return nil
}

// cutFront deletes the entries up to high, in several transactions.
func (s *logStore) cutFront(high uint64) error {
	for {
		done, err := s.cutFrontChunk(high)
		if err != nil {
			return fmt.Errorf("cut the front of the log: %w", err)
		}
		if done {
			return nil
		}
	}
}

// cutFrontChunk deletes up to deleteChunk pieces at the front. done says whether the
// log now begins after high.
func (s *logStore) cutFrontChunk(high uint64) (done bool, err error) {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.currentHead()
	if head.last <= high || head.first > high { // the log has changed in between
		return true, nil
	}
	err = s.commit("log cut", &head, func(tx *bolt.Tx) error {
		until, err := deleteRecords(tx.Bucket([]byte(logBucket)), head.first, high, deleteChunk)
		head.first = until + 1
		return err
	})
	if err == nil {
		s.forgetBefore(head.first)
	}
	return head.first > high, err
}

// forgetFrom removes the entries from low to the end from memory.
func (s *logStore) forgetFrom(low uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.cutBack(low)
	maps.DeleteFunc(s.internalEntries, func(i uint64, _ struct{}) bool { return i >= low })
}

// forgetBefore removes the entries before first from memory.
func (s *logStore) forgetBefore(first uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.cutFront(first)
	maps.DeleteFunc(s.internalEntries, func(i uint64, _ struct{}) bool { return i < first })
}
