package raftstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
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
	must(t, d.setRules(journalRules))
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
		_, err := OpenDir(path, "n1")
		refused(t, err, journalName)
		refused(t, VerifyLog(path), journalName)
	}
	must(t, os.Remove(file))
	refused(t, VerifyLog(path), journalName)
	_, err = OpenDir(path, "n1")
	refused(t, err, journalName)
}

func TestVerifyLogDoesNotJudgeARunningNode(t *testing.T) {
	path := crashedWithJournal(t)
	must(t, VerifyLog(path))
	openDir(t, path)
	must(t, os.Truncate(filepath.Join(path, journalName), 4096))
	if err := VerifyLog(path); !errors.Is(err, ErrInUse) {
		t.Errorf("VerifyLog = %v", err)
	}
}

func TestRunningNodeReplacesADeletedJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, crashed := t.TempDir(), t.TempDir()
		s := openSingle(t, path)
		propose(t, s, &registry.SetRules{Level: core.LatestRules})
		fill(t, s, 3)
		must(t, os.Remove(filepath.Join(path, journalName)))
		time.Sleep(2 * s.cfg.idlePeriod(spaceCheckEvery))
		synctest.Wait()
		must(t, os.CopyFS(crashed, os.DirFS(path)))
		checkSurvived(t, crashed, &acknowledged{leases: map[string]uint64{"web-2": 3}})
		if fill(t, s, 1); !hasJournal(path) {
			t.Error("the next append has not created a journal")
		}
	})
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
	putBack := copyOf(t, path, logName)
	d := openDir(t, path)
	must(t, errors.Join(d.log.StoreLogs(storetest.Commands(10, 10)), d.log.StoreLogs(storetest.Commands(11, 11)), d.Close()))
	putBack()
	_, err := OpenDir(path, "n1")
	refused(t, err, logName)
}

func TestOlderReleasesNeverMeetAJournal(t *testing.T) {
	path := crashedWithJournal(t)
	d := openDir(t, path)
	must(t, d.setRules(journalRules-1)) // as when an older backup is restored
	must(t, errors.Join(d.log.StoreLogs(storetest.Commands(10, 10)), d.log.StoreLogs(storetest.Commands(11, 11))))
	if hasJournal(path) {
		t.Fatal("there is a journal below its rules level")
	}
	must(t, d.Close())
	storetest.CheckLog(t, openDir(t, path).log, 1, 11)
}

func TestCleanStopRemovesTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		s := openSingle(t, path)
		propose(t, s, &registry.SetRules{Level: core.LatestRules})
		fill(t, s, 3)
		had := hasJournal(path)
		must(t, s.Close())
		if !had || hasJournal(path) {
			t.Fatalf("a journal while running: %v, and after the stop: %v", had, hasJournal(path))
		}
		checkSurvived(t, path, &acknowledged{leases: map[string]uint64{"web-2": 3}})
	})
}

// onAppend lets f run before each append to the log of m.
func onAppend(m *member, f func() error) {
	m.cfg.Dir.Inject(func(op string) error {
		if op != "log append" {
			return nil
		}
		return f()
	})
}

func TestCommitWaitsForOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		leader := c.leader()
		const write = 10 * time.Millisecond
		for _, m := range c.nodes {
			onAppend(m, func() error { backoff.Sleep(t.Context(), write); return nil })
		}
		began := time.Now()
		propose(t, leader.Store, grant("web"))
		if took := time.Since(began); took != write {
			t.Fatalf("the commit took %v", took)
		}
	})
}

// Raft considers the entry committed, although only the follower has it.
func TestNothingIsCommittedBeforeTheLeaderHasWritten(t *testing.T) {
	for name, failure := range map[string]error{
		"slow":   nil,
		"full":   &fs.PathError{Op: "write", Err: syscall.ENOSPC},
		"failed": syscall.EIO,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "n1", "n2")
				leader, follower := c.leader(), c.follower()
				leader.disk.OnFatal = nil
				write := make(chan error)
				onAppend(leader, func() error { return <-write })
				index := leader.raft.LastIndex() + 1
				p := leader.Propose(entry(grant("web")))
				backoff.Sleep(t.Context(), time.Second)
				if leader.raft.CommitIndex() != index {
					t.Fatalf("Raft has not committed entry %d", index)
				}
				expectCommitted := func(want uint64) {
					for _, m := range []*member{leader, follower} {
						if m.Committed() != want || m.Applied() != want {
							t.Errorf("%s has committed %d and applied %d, want %d", m.id, m.Committed(), m.Applied(), want)
						}
					}
				}
				expectCommitted(index - 1)

				write <- failure
				close(write)
				_, err := p.Wait()
				backoff.Sleep(t.Context(), time.Second)
				if name != "failed" {
					must(t, err)
					expectCommitted(index)
					return
				}
				expectCommitted(index - 1)
				delete(c.nodes, leader.cfg.Dir.Identity().Node)
				if closeErr := leader.Close(); !isIndeterminate(err) || !errors.Is(closeErr, ErrDisk) {
					t.Fatalf("the proposal: %v; Close: %v", err, closeErr)
				}
			})
		})
	}
}

// The next append waits for the write that fails, and must not hide the failure.
func TestFailedWriteIsNotCommittedByTheNextAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2")
		leader := c.leader()
		leader.disk.OnFatal = nil
		write := make(chan error)
		onAppend(leader, func() error { return <-write })
		before := leader.Applied()
		first := leader.Propose(entry(grant("first")))
		synctest.Wait()
		leader.Propose(entry(grant("second")))
		synctest.Wait()
		write <- syscall.EIO
		backoff.Sleep(t.Context(), time.Second)
		for _, m := range c.nodes {
			if m.Committed() != before || m.Applied() != before {
				t.Errorf("%s has committed %d and applied %d, want %d", m.id, m.Committed(), m.Applied(), before)
			}
		}
		delete(c.nodes, leader.cfg.Dir.Identity().Node)
		closeErr := leader.Close()
		if _, err := first.Wait(); !isIndeterminate(err) || !errors.Is(closeErr, ErrDisk) {
			t.Fatalf("the proposal: %v; Close: %v", err, closeErr)
		}
	})
}

func TestLeaderStopsOnAFullDiskWhileReadsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newCluster(t, "n1", "n2").leader()
		fatal := make(chan error, 1)
		leader.disk.OnFatal = func(err error) { fatal <- err }
		onAppend(leader, func() error {
			leader.disk.RecordResult("log read", nil)
			return &fs.PathError{Op: "write", Err: syscall.ENOSPC}
		})
		defer leader.cfg.Dir.Inject(nil)
		leader.Propose(entry(grant("web")))
		select {
		case err := <-fatal:
			if !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.ENOSPC) {
				t.Fatal(err)
			}
		case <-time.After(time.Second):
			t.Fatal("the leader is still retrying")
		}
	})
}
