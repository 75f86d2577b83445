// Package raftlog keeps Raft's log, term and vote on disk, in raft.db and raft.journal.
//
// An entry is durable when StoreLogs returns, except on a leader, which writes its own entries
// while it sends them: see [Store.AwaitSynced]. A crash at any point, even during a compaction,
// leaves a log without gaps, and [Check] finds every entry that is damaged or missing.
package raftlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/chanlock"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/journal"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// The names of the log's files in a data directory.
const (
	FileName    = "raft.db"
	JournalName = "raft.journal"
)

const logBucket = "log"

var (
	errGap    = errors.New("entries do not continue the log")
	errMiddle = errors.New("entries in the middle of the log cannot be deleted")
)

// Store keeps Raft's log in bbolt, under sequential keys, and its newest entries in a
// journal. Each record has a checksum, and a head record says which entries must be there.
//
// It implements raft.LogStore, raft.MonotonicLogStore and raft.StableStore.
type Store struct {
	// The owner may set these before Raft starts.
	LeadsIn  func(term uint64) bool // reports whether this node is the leader of a term
	OnAppend func()                 // called before entries are stored
	OnGrown  func()                 // called after Appended grew

	dir  string // the data directory
	disk *watchdog.Watchdog

	// A compaction replaces db while it holds writeLock and swapLock. Either is enough to read it.
	db       *bolt.DB
	swapLock sync.RWMutex

	writeLock chanlock.Lock // held while the file is written
	// truncated is set from a deletion of the last entry until the next append. Raft
	// believes in the deleted entries until then. writeLock guards it.
	truncated bool
	// supersededBy is the index of the snapshot that replaces all entries, or 0; see Supersede.
	supersededBy atomic.Uint64

	wantsJournal atomic.Bool
	journal      *journal.Writer             // nil if there is none; writeLock guards it
	batch        []byte                      // buffer for the journal; writeLock guards it
	unsynced     atomic.Pointer[leaderWrite] // a write that is running or has failed, or nil

	mu              sync.RWMutex   // guards the fields below; never held during I/O
	head            format.LogHead // as it is on disk, but Last includes the journal
	journaled       [][]byte       // the records of the last entries, which raft.db does not have
	cache           window
	internalEntries map[uint64]struct{} // no-op and barrier entries, which Raft never gives to the state machine

	lagging laggingFollowers

	appended atomic.Uint64 // see Appended
}

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
)

// Create creates an empty log in a data directory, unless raft.db exists.
func Create(dir string, owner format.FileOwner) error {
	head := format.LogHead{FileOwner: owner}
	return boltfile.Create(filepath.Join(dir, FileName), head.Encode(), logBucket)
}

// New returns the log in db, which has passed a check. The store closes db. Call ReopenJournal
// before the first write.
func New(db *bolt.DB, found *Check, disk *watchdog.Watchdog) *Store {
	s := &Store{dir: filepath.Dir(db.Path()), db: db, disk: disk, writeLock: chanlock.New(), head: found.Head, journaled: found.journaled, internalEntries: found.internalEntries}
	s.appended.Store(found.bytes)
	return s
}

// IsMonotonic tells Raft that the log must have no gaps. So after Raft has installed a
// snapshot, it removes all entries instead of leaving a gap.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, 0 for an empty log.
func (s *Store) FirstIndex() (uint64, error) {
	first, _ := s.Bounds()
	return first, nil
}

// LastIndex returns the index of the last entry, 0 for an empty log.
func (s *Store) LastIndex() (uint64, error) {
	_, last := s.Bounds()
	return last, nil
}

// Bounds returns the indexes of the first and the last entry; both are 0 for an empty log.
func (s *Store) Bounds() (first, last uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.head.First, s.head.Last
}

// EntryCount returns the number of entries in the log.
func (s *Store) EntryCount() uint64 {
	first, last := s.Bounds()
	if first == 0 {
		return 0
	}
	return last - first + 1
}

// Appended returns the bytes of all records that this process has stored, and of those that it
// found after the last snapshot when it started.
func (s *Store) Appended() uint64 { return s.appended.Load() }

// GetLog reads one entry, or returns raft.ErrLogNotFound.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	if s.readCached(index, l) {
		return nil
	}
	if first, last := s.Bounds(); index < first || index > last || index == 0 {
		return raft.ErrLogNotFound
	}
	found, err := s.readJournaled(index, l)
	if found {
		return err
	}
	err = s.disk.Read("log read", func() error {
		return s.view(func(tx *bolt.Tx) (err error) {
			found, err = readLog(tx, index, l)
			return err
		})
	})
	if err == nil && !found { // the entry was removed in between, which is no error of the disk
		return raft.ErrLogNotFound
	}
	return err
}

// Contains reports whether the log has a valid entry at index.
func (s *Store) Contains(index uint64) bool {
	first, last := s.Bounds()
	return first != 0 && first <= index && index <= last && s.supersededBy.Load() == 0
}

// Supersede notes that an installed snapshot, which ends at index, replaces the log.
//
// Raft deletes the log next, but keeps its last index in memory. If that is not below the
// snapshot's, Raft looks for the deleted entries and rejects every append (see also
// hashicorp/raft#697). So such a log stays readable until the next append replaces it. Its
// entries from index on conflict with every leader's, so they are never applied. After a
// restart, Check.IsSuperseded recognizes the log by its entry at index.
func (s *Store) Supersede(index uint64) {
	if _, last := s.Bounds(); last < index {
		index = 0
	}
	s.supersededBy.Store(index)
}

func (s *Store) readCached(index uint64, l *raft.Log) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cache.get(index, l)
}

func readLog(tx *bolt.Tx, index uint64, l *raft.Log) (found bool, err error) {
	record := format.GetLog(tx.Bucket([]byte(logBucket)), index)
	if record == nil {
		return false, nil
	}
	*l, err = format.DecodeLog(index, record)
	return true, err
}

// StoreLog stores one entry.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries. It returns when they are on disk, except on a leader, see overlap.
// The entries must continue the log without a gap; an empty log may begin at any index.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	if s.OnAppend != nil {
		s.OnAppend()
	}
	records := encodeLogs(logs)
	s.writeLock.Lock()
	head, err := s.headAfter(logs)
	batch := s.journalBatch(records)
	if err == nil && batch != nil && s.mayOverlap(logs) {
		s.overlap(logs, records, batch)
		return nil
	}
	defer s.writeLock.Unlock()
	if err != nil {
		return err
	}
	if batch == nil {
		err = s.appendToDB(&head, logs[0].Index, records)
	} else if err = s.writeJournal(batch); err == nil {
		s.addJournaled(records)
	}
	if err != nil {
		return fmt.Errorf("append to the log: %w", err)
	}
	s.entriesStored(logs, records)
	return nil
}

// appendToDB appends records to raft.db. The caller holds writeLock.
func (s *Store) appendToDB(head *format.LogHead, first uint64, records [][]byte) error {
	if err := s.createJournal(head.FileOwner); err != nil {
		return err
	}
	superseded := s.supersededBy.Load() != 0
	err := s.commit("log append", head, func(tx *bolt.Tx) error {
		if superseded {
			if err := emptyLog(tx); err != nil {
				return err
			}
		}
		return putLogs(tx, first, records)
	})
	if err != nil {
		if s.truncated { // only a restart makes Raft read the end of its log again
			s.disk.ReportFatal(fmt.Errorf("%w: log append: %w", watchdog.ErrDisk, err))
		}
		return err
	}
	s.truncated = false
	if superseded {
		s.forgetFrom(0)
		s.supersededBy.Store(0)
	}
	return nil
}

// headAfter returns the head that the log will have after the entries were appended.
func (s *Store) headAfter(logs []*raft.Log) (format.LogHead, error) {
	head := s.Head()
	next := head.Last + 1
	if snapshot := s.supersededBy.Load(); snapshot != 0 {
		next = snapshot + 1
		head.First = next
	} else if head.Last == 0 {
		next = logs[0].Index
		head.First = next
	}
	for _, l := range logs {
		if l.Index != next || l.Index == 0 {
			return head, fmt.Errorf("%w: entry %d, expected %d", errGap, l.Index, next)
		}
		next++
	}
	head.Last = next - 1
	return head, nil
}

func encodeLogs(logs []*raft.Log) [][]byte {
	records := make([][]byte, len(logs))
	for i, l := range logs {
		records[i] = format.EncodeLog(l)
	}
	return records
}

func sizeOf(records [][]byte) (size int) {
	for _, record := range records {
		size += len(record)
	}
	return size
}

func putLogs(tx *bolt.Tx, first uint64, records [][]byte) error {
	b := tx.Bucket([]byte(logBucket))
	b.FillPercent = 1 // keys only grow, so that no page needs room for later records
	for i, record := range records {
		if err := format.PutLog(b, first+uint64(i), record); err != nil {
			return err
		}
	}
	return nil
}

// entriesStored updates the memory after entries were appended.
func (s *Store) entriesStored(logs []*raft.Log, records [][]byte) {
	s.mu.Lock()
	for _, l := range logs {
		s.cache.push(l)
		s.rememberInternalEntry(l.Index, l.Type)
	}
	s.mu.Unlock()
	s.appended.Add(uint64(sizeOf(records)))
	if s.OnGrown != nil {
		s.OnGrown()
	}
}

// rememberInternalEntry remembers the entry if it is of a type that Raft never gives to
// the state machine.
func (s *Store) rememberInternalEntry(index uint64, t raft.LogType) {
	if t == raft.LogNoop || t == raft.LogBarrier {
		s.internalEntries[index] = struct{}{}
	}
}

// SkipInternalEntries returns the highest index, at most limit, up to which only
// internal entries follow after applied.
func (s *Store) SkipInternalEntries(applied, limit uint64) uint64 {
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

// commit runs one transaction, which first takes over the entries of the journal. It makes head
// the current one when the transaction is on disk. The caller holds writeLock.
func (s *Store) commit(op string, head *format.LogHead, change func(*bolt.Tx) error) error {
	var generation uint64
	if s.journal != nil {
		generation = head.JournalGeneration() + 1
	}
	head.SetJournalGeneration(generation)
	err := s.disk.Write(op, func() error {
		return s.db.Update(func(tx *bolt.Tx) error {
			if err := putLogs(tx, s.firstJournaled(), s.journaled); err != nil {
				return err
			}
			if err := change(tx); err != nil {
				return err
			}
			failpoint.At(op, "inside")
			return tx.Bucket([]byte(format.HeadBucket)).Put(format.HeadKey, head.Encode())
		})
	})
	if err != nil {
		return err
	}
	if s.journal != nil {
		s.journal.Restart(generation)
	}
	s.mu.Lock()
	s.head, s.journaled = *head, nil
	s.mu.Unlock()
	return nil
}

// Head returns the head of raft.db, whose Last includes the journal. The caller must not change its map.
func (s *Store) Head() format.LogHead {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.head
}

// Unmap releases the memory of the pages that were read.
func (s *Store) Unmap() error { return s.view(boltfile.Unmap) }

// view runs a read transaction on the present file.
func (s *Store) view(f func(*bolt.Tx) error) error {
	s.swapLock.RLock()
	tx, err := s.db.Begin(false)
	s.swapLock.RUnlock()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	return f(tx)
}

// Usage returns the usage of raft.db; zero if it is closed.
func (s *Store) Usage() (u boltfile.Usage) {
	_ = s.view(func(tx *bolt.Tx) error {
		u = boltfile.UsageOf(tx)
		return nil
	})
	return u
}

// Close waits for a running write, and closes the files. The journal stays, see RemoveJournal.
func (s *Store) Close() error {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	return errors.Join(s.closeJournal(), s.db.Close())
}
