package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/journal"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// An append to raft.db takes two syncs, and one to the journal takes one. So the newest entries
// are only in the journal and in memory, until the next transaction of raft.db takes them along.
// See docs/internals/decisions/0027-a-journal-before-the-log.md.

// journalRules is the rules level from which there is a journal. Releases that would
// overlook the journal refuse a directory of this level.
const journalRules = 3

// readJournal verifies the journal, and adds its entries to those that were found in raft.db.
func (c *logCheck) readJournal(dir string) error {
	generation := c.head.JournalGeneration()
	if generation == 0 {
		return nil
	}
	path := filepath.Join(dir, journalName)
	if err := checkPresent(path); err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return nameDamagedFile(dir, journalName, err)
	}
	batches, err := journal.Read(content, c.owner.JournalOwner(), generation)
	if errors.Is(err, journal.ErrNewer) {
		return newDamageError(filepath.Join(dir, logName), "older than "+journalName, nil)
	}
	for i := 0; err == nil && i < len(batches); i++ {
		err = c.visitBatch(batches[i])
	}
	if err != nil {
		return nameDamagedFile(dir, journalName, err)
	}
	return nil
}

// VerifyLog verifies raft.db and its journal in a data directory, and changes nothing. It returns
// a *DamageError as OpenDir does, or ErrInUse if a running node prevents a verdict.
func VerifyLog(dir string) error { return verifyOffline(dir, verifyLog) }

func verifyLog(dir string) error {
	f, err := readNodeFile(dir)
	if err != nil {
		return err
	}
	logs := &logCheck{owner: f.owner(), internalEntries: make(map[uint64]struct{})}
	if err := boltfile.Verify(filepath.Join(dir, logName), logs.visit, logs.finish); err != nil {
		return nameDamagedFile(dir, logName, err)
	}
	return logs.readJournal(dir)
}

// journalBatch encodes the records of one append for the journal, or returns nil if they must go
// to raft.db. They need no indexes, because they continue the log, and their checksums cover the
// index. The caller holds writeLock.
func (s *logStore) journalBatch(records [][]byte) []byte {
	continues := s.entryCount() > 0 && !s.truncated && s.supersededBy.Load() == 0
	failed := s.unsynced.Load() != nil // and a later leaderWrite must not take its place
	if !continues || failed || s.journal == nil || !s.journal.Fits(sizeOf(records)+len(records)*binary.MaxVarintLen32) {
		return nil
	}
	s.batch = s.batch[:0]
	for _, record := range records {
		s.batch = append(binary.AppendUvarint(s.batch, uint64(len(record))), record...)
	}
	return s.batch
}

func (c *logCheck) visitBatch(batch []byte) error {
	for r := format.NewReader(batch); r.Len() > 0; {
		record := r.TakeBytes(r.Uvarint())
		if err := c.visitRecord(record); err != nil {
			return err
		}
		c.journaled = append(c.journaled, record)
		c.head.Last++
	}
	return nil
}

func (s *logStore) journalPath() string { return filepath.Join(s.dir, journalName) }

// reopenJournal opens the journal that a crash has left, if there is one.
func (s *logStore) reopenJournal() (err error) {
	if s.head.JournalGeneration() != 0 {
		s.journal, err = journal.Reopen(s.journalPath(), s.head.JournalOwner())
	}
	return err
}

// createJournal creates the journal if one is wanted. It is in use once the next transaction has
// given it a generation. On a full disk the log does without. The caller holds writeLock.
func (s *logStore) createJournal(owner format.FileOwner) error {
	if s.journal != nil || !s.wantsJournal.Load() {
		return nil
	}
	return s.disk.Write("create journal", func() error {
		// A process that was killed in removeJournal may have left its transaction in the page
		// cache. Until that is on disk, the old journal must stay.
		if err := s.db.Sync(); err != nil {
			return err
		}
		path := s.journalPath()
		err := durable.ReplaceFile(path, journal.Empty(owner.JournalOwner()))
		if watchdog.IsNoSpace(err) {
			s.wantsJournal.Store(false)
			return os.Remove(path + durable.TempSuffix)
		}
		if err == nil {
			s.journal, err = journal.Open(path, owner.JournalOwner())
		}
		return err
	})
}

// removeJournal moves the journal's entries to raft.db, and removes the file.
func (s *logStore) removeJournal() error {
	s.wantsJournal.Store(false)
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	if s.journal == nil {
		return nil
	}
	if err := errors.Join(s.closeJournal(), s.drainJournal()); err != nil {
		return fmt.Errorf("move %s to %s: %w", journalName, logName, err)
	}
	if err := os.Remove(s.journalPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// abandonLostJournal moves the entries to raft.db if somebody has deleted or replaced the journal,
// which a start after a crash would need. The next append creates a new one.
func (s *logStore) abandonLostJournal() (lost bool, err error) {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	open := s.journal
	if open == nil || !open.IsLost() {
		return false, nil
	}
	s.journal = nil
	if err := s.drainJournal(); err != nil {
		s.journal = open // else createJournal would put an empty journal in the place of the entries
		return true, err
	}
	return true, open.Close()
}

// closeJournal closes the file, if it is open. The caller holds writeLock.
func (s *logStore) closeJournal() (err error) {
	if s.journal != nil {
		err = s.journal.Close()
	}
	s.journal = nil
	return err
}

// drainJournal moves the journal's entries to raft.db. The caller holds writeLock.
func (s *logStore) drainJournal() error {
	head := s.currentHead()
	return s.commit("log append", &head, func(*bolt.Tx) error { return nil })
}

// writeJournal returns when a batch is on disk. The caller holds writeLock.
func (s *logStore) writeJournal(batch []byte) error {
	return s.disk.Write("log append", func() error {
		if err := s.journal.Append(batch); err != nil {
			return err
		}
		failpoint.At("journal", "written")
		if !failpoint.SyncsWrites() {
			return nil
		}
		return s.journal.Sync()
	})
}

// addJournaled extends the log by records that raft.db does not have.
func (s *logStore) addJournaled(records [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journaled = append(s.journaled, records...)
	s.head.Last += uint64(len(records))
}

// firstJournaled returns the index of the first entry that raft.db does not have. The caller
// holds mu or writeLock.
func (s *logStore) firstJournaled() uint64 { return s.head.Last + 1 - uint64(len(s.journaled)) }

// readJournaled reads an entry if raft.db does not have it.
func (s *logStore) readJournaled(index uint64, l *raft.Log) (found bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	first := s.firstJournaled()
	if index < first || index > s.head.Last {
		return false, nil
	}
	*l, err = format.DecodeLog(index, s.journaled[index-first])
	return true, err
}
