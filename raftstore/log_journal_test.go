package raftstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

func hasJournal(path string) bool {
	_, err := os.Stat(filepath.Join(path, raftlog.JournalName))
	return err == nil
}

func TestRunningNodeReplacesADeletedJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, crashed := t.TempDir(), t.TempDir()
		s := openSingle(t, path)
		propose(t, s, &registry.SetRules{Level: core.LatestRules})
		fill(t, s, 3)
		must(t, os.Remove(filepath.Join(path, raftlog.JournalName)))
		time.Sleep(2 * s.cfg.idlePeriod(spaceCheckEvery))
		synctest.Wait()
		must(t, os.CopyFS(crashed, os.DirFS(path)))
		checkSurvived(t, crashed, &acknowledged{leases: map[string]uint64{"web-2": 3}})
		if fill(t, s, 1); !hasJournal(path) {
			t.Error("the next append has not created a journal")
		}
	})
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
