package datadir

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

func hasJournal(path string) bool {
	_, err := os.Stat(filepath.Join(path, journalName))
	return err == nil
}

// crashedWithJournal returns a directory whose entries 1 to 5 are in raft.db, and 6 to 9 only
// in the journal.
func crashedWithJournal(t *testing.T) string {
	t.Helper()
	path := t.TempDir()
	d := openDir(t, path)
	must(t, d.SetRules(journalRules))
	must(t, errors.Join(d.log.StoreLogs(storetest.Commands(1, 5)), d.log.StoreLogs(storetest.Commands(6, 8)), d.log.StoreLogs(storetest.Commands(9, 9))))
	must(t, d.Close())
	inDB := raftlog.NewCheck(d.node.owner(), 0)
	must(t, boltfile.Verify(filepath.Join(path, logName), inDB.Visit, inDB.Finish))
	if inDB.Head.Last != 5 {
		t.Fatalf("raft.db ends at entry %d", inDB.Head.Last)
	}
	return path
}

func TestJournalIsPartOfTheLog(t *testing.T) {
	path := crashedWithJournal(t)
	d := openDir(t, path)
	storetest.CheckLog(t, d.log, 1, 9)
	for i := uint64(10); i <= 600; i++ { // fills the journal twice
		must(t, d.log.StoreLogs(storetest.Commands(i, i)))
	}
	must(t, d.Close())
	storetest.CheckLog(t, openDir(t, path).log, 1, 600)
}

func TestDamagedJournalIsRefused(t *testing.T) {
	path := crashedWithJournal(t)
	file := filepath.Join(path, journalName)
	sound, err := os.ReadFile(file)
	must(t, err)
	flipped := bytes.Replace(sound, []byte("data of 9"), []byte("data of 8"), 1)
	foreign, err := os.ReadFile(filepath.Join(crashedWithJournal(t), journalName))
	must(t, err)
	for _, content := range [][]byte{flipped, foreign, sound[:4096], nil} {
		must(t, os.WriteFile(file, content, 0o600))
		_, err := Open(path, "n1")
		storetest.Refused(t, err, journalName)
		storetest.Refused(t, VerifyLog(path), journalName)
	}
	must(t, os.Remove(file))
	storetest.Refused(t, VerifyLog(path), journalName)
	_, err = Open(path, "n1")
	storetest.Refused(t, err, journalName)
}

func TestVerifyLogBlamesNoRunningNode(t *testing.T) {
	path := crashedWithJournal(t)
	must(t, VerifyLog(path))
	openDir(t, path)
	must(t, os.Truncate(filepath.Join(path, journalName), 4096))
	if err := VerifyLog(path); !errors.Is(err, ErrInUse) {
		t.Errorf("VerifyLog = %v", err)
	}
}

func TestReplacedJournalLosesNoEntries(t *testing.T) {
	path := crashedWithJournal(t)
	d := openDir(t, path)
	must(t, d.log.StoreLogs(storetest.Commands(10, 10)))
	file := filepath.Join(path, journalName)
	stale, err := os.ReadFile(file)
	must(t, errors.Join(err, d.log.StoreLogs(storetest.Commands(11, 11))))
	if lost, err := d.log.AbandonLostJournal(); lost || err != nil {
		t.Fatalf("a sound journal is lost: %v, %v", lost, err)
	}
	must(t, durable.ReplaceFile(file, stale))
	_, err = d.log.AbandonLostJournal()
	must(t, errors.Join(err, d.Close()))
	storetest.CheckLog(t, openDir(t, path).log, 1, 11)
}

func TestLogOlderThanItsJournalIsRefused(t *testing.T) {
	path := crashedWithJournal(t)
	putBack := storetest.CopyOf(t, path, logName)
	d := openDir(t, path)
	must(t, errors.Join(d.log.StoreLogs(storetest.Commands(10, 10)), d.log.StoreLogs(storetest.Commands(11, 11)), d.Close()))
	putBack()
	_, err := Open(path, "n1")
	storetest.Refused(t, err, logName)
}

func TestOlderReleasesNeverMeetAJournal(t *testing.T) {
	path := crashedWithJournal(t)
	d := openDir(t, path)
	must(t, d.SetRules(journalRules-1)) // as when an older backup is restored
	must(t, errors.Join(d.log.StoreLogs(storetest.Commands(10, 10)), d.log.StoreLogs(storetest.Commands(11, 11))))
	if hasJournal(path) {
		t.Fatal("there is a journal below its rules level")
	}
	must(t, d.Close())
	storetest.CheckLog(t, openDir(t, path).log, 1, 11)
}
