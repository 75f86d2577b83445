package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/journal"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// An append to raft.db takes two syncs, and one to the journal takes one. So the newest entries
// are only in the journal and in memory, until the next transaction of raft.db takes them along.
// See docs/internals/decisions/0027-a-journal-before-the-log.md.

// journalBatch encodes the records of one append for the journal, or returns nil if they must go
// to raft.db. They need no indexes, because they continue the log, and their checksums cover the
// index. The caller holds writeLock.
func (s *Store) journalBatch(records [][]byte) []byte {
	continues := s.EntryCount() > 0 && !s.truncated && s.supersededBy.Load() == 0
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

func (s *Store) journalPath() string { return filepath.Join(s.dir, JournalName) }

// ReopenJournal opens the journal that a crash has left, if there is one.
func (s *Store) ReopenJournal() (err error) {
	if s.head.JournalGeneration() != 0 {
		s.journal, err = journal.Reopen(s.journalPath(), s.head.JournalOwner())
	}
	return err
}

// WantJournal sets whether the next append to raft.db creates a journal, if there is none.
func (s *Store) WantJournal(wanted bool) { s.wantsJournal.Store(wanted) }

// createJournal creates the journal if one is wanted. It is in use once the next transaction has
// given it a generation. On a full disk the log does without. The caller holds writeLock.
func (s *Store) createJournal(owner format.FileOwner) error {
	if s.journal != nil || !s.wantsJournal.Load() {
		return nil
	}
	return s.disk.Write("create journal", func() error {
		// A process that was killed in RemoveJournal may have left its transaction in the page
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

// RemoveJournal moves the journal's entries to raft.db, and removes the file.
func (s *Store) RemoveJournal() error {
	s.wantsJournal.Store(false)
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	if s.journal == nil {
		return nil
	}
	if err := errors.Join(s.closeJournal(), s.drainJournal()); err != nil {
		return fmt.Errorf("move %s to %s: %w", JournalName, FileName, err)
	}
	if err := os.Remove(s.journalPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// AbandonLostJournal moves the entries to raft.db if somebody has deleted or replaced the journal,
// which a start after a crash would need. The next append creates a new one.
func (s *Store) AbandonLostJournal() (lost bool, err error) {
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
func (s *Store) closeJournal() (err error) {
	if s.journal != nil {
		err = s.journal.Close()
	}
	s.journal = nil
	return err
}

// drainJournal moves the journal's entries to raft.db. The caller holds writeLock.
func (s *Store) drainJournal() error {
	head := s.Head()
	return s.commit("log append", &head, func(*bolt.Tx) error { return nil })
}

// writeJournal returns when a batch is on disk. The caller holds writeLock.
func (s *Store) writeJournal(batch []byte) error {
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
func (s *Store) addJournaled(records [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journaled = append(s.journaled, records...)
	s.head.Last += uint64(len(records))
}

// firstJournaled returns the index of the first entry that raft.db does not have. The caller
// holds mu or writeLock.
func (s *Store) firstJournaled() uint64 { return s.head.Last + 1 - uint64(len(s.journaled)) }

// readJournaled reads an entry if raft.db does not have it.
func (s *Store) readJournaled(index uint64, l *raft.Log) (found bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	first := s.firstJournaled()
	if index < first || index > s.head.Last {
		return false, nil
	}
	*l, err = format.DecodeLog(index, s.journaled[index-first])
	return true, err
}
