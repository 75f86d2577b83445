package raftstore

import (
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// seam makes calls to the disk fail or block on demand.
type seam struct {
	op    string
	err   error
	stall chan struct{} // blocks calls until it is closed; nil if they do not block
}

func (s *seam) inject(op string) error {
	if op != s.op {
		return nil
	}
	if s.stall != nil {
		<-s.stall
	}
	return s.err
}

// addSecondVoter gives a store of openSingle a follower that votes.
func addSecondVoter(t *testing.T, s *Store) {
	t.Helper()
	c := &cluster{t: t, root: t.TempDir(), nodes: make(map[string]*member)}
	second, first := c.open("second"), s.cfg.Transport.(*raft.InmemTransport)
	t.Cleanup(c.close)

	first.Connect("second", second.transport)
	second.transport.Connect(first.LocalAddr(), first)
	must(t, s.AddVoter(second.id, "second"))
}

func TestSoleVoterWaitsForItsDisk(t *testing.T) {
	for _, op := range []string{"log append", "note applied", "image write"} {
		synctest.Test(t, func(t *testing.T) {
			s := openSingle(t, t.TempDir(), func(c *Config) {
				c.OnHung = func(bool) { t.Errorf("%s: got a report of a hang, want none", op) }
				c.OnFatal = func(err error) { t.Errorf("%s: got the fatal error %v, want none", op, err) }
			})
			disk := &seam{op: op, stall: make(chan struct{})}
			s.disk.Inject(disk.inject)

			p := s.Propose(entry(grant("a")))
			<-time.After(2 * watchdog.BackgroundTimeout)
			if !s.WaitsForDisk() || s.Stuck() != nil {
				t.Errorf("%s: got waiting %t and stuck %v, want only waiting", op, s.WaitsForDisk(), s.Stuck())
			}

			close(disk.stall)
			_, err := p.Wait()
			must(t, err)
			<-time.After(time.Second)
			if s.WaitsForDisk() {
				t.Errorf("%s: got waiting after the thaw, want it to end", op)
			}
		})
	}
}

func TestHungDiskIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung, fatal := make(chan bool, 9), make(chan error, 9)
		s := openSingle(t, t.TempDir(), func(c *Config) {
			c.OnHung = func(h bool) { hung <- h }
			c.OnFatal = func(err error) { fatal <- err }
		})
		addSecondVoter(t, s)
		disk := &seam{op: "log append", stall: make(chan struct{})}
		s.disk.Inject(disk.inject)

		started := time.Now()
		p := s.Propose(entry(grant("a")))
		if !<-hung {
			t.Fatal("told that it is over")
		}
		if took := time.Since(started); took < watchdog.HungAfter || took > watchdog.HungAfter+2*watchdog.CheckEvery {
			t.Errorf("told after %s", took)
		}
		if w := s.DiskWait(); w < watchdog.HungAfter {
			t.Errorf("disk wait %s", w)
		}
		err := <-fatal
		if took := time.Since(started); took < watchdog.FatalAfter || took > watchdog.FatalAfter+2*watchdog.CheckEvery {
			t.Errorf("fatal after %s", took)
		}
		if !errors.Is(err, ErrDisk) || !strings.Contains(err.Error(), "log append") {
			t.Errorf("fatal: %v", err)
		}
		close(disk.stall)
		if <-hung {
			t.Fatal("told twice that it hangs")
		}
		if _, err := p.Wait(); err != nil {
			t.Fatal(err)
		}
		if len(fatal) != 0 || s.DiskWait() != 0 {
			t.Errorf("%d further fatal errors, disk wait %s", len(fatal), s.DiskWait())
		}
		must(t, s.Close())
	})
}

func TestFailedWriteIsFatalAtOnce(t *testing.T) {
	for _, op := range []string{"log append", "stable store", "image write"} {
		synctest.Test(t, func(t *testing.T) {
			fatal := make(chan error, 9)
			s := openSingle(t, t.TempDir(), func(c *Config) { c.OnFatal = func(err error) { fatal <- err } })
			disk := &seam{op: op, err: syscall.EIO}
			s.disk.Inject(disk.inject)
			s.Propose(entry(grant("a")))
			if op == "stable store" {
				_ = s.log.Set([]byte("x"), nil) // OnFatal gets the error
			}
			if err := <-fatal; !errors.Is(err, syscall.EIO) || !errors.Is(err, ErrDisk) {
				t.Errorf("%s: fatal: %v", op, err)
			}
			s.Close()
		})
	}
}

// TestAFailedStoreEndsInOrder: after a write of Raft's log or of its own values has
// failed, Raft stores nothing more, and does not panic until it is closed, however long
// that takes.
func TestAFailedStoreEndsInOrder(t *testing.T) {
	for _, op := range []string{"log append", "stable store", "image write"} {
		synctest.Test(t, func(t *testing.T) {
			fatal := make(chan error, 9)
			s := openSingle(t, t.TempDir(), func(c *Config) { c.OnFatal = func(err error) { fatal <- err } })
			var failed atomic.Bool
			s.cfg.Dir.Inject(func(next string) error {
				if failed.Load() && !strings.HasSuffix(next, " read") {
					t.Errorf("%s after a failed %s", next, op)
				}
				if next != op {
					return nil
				}
				failed.Store(true)
				return syscall.EIO
			})
			s.Propose(entry(grant("a")))
			term := make(chan error, 1)
			if op == "stable store" {
				synctest.Wait() // the writes of the proposal above must not race with the failure
				go func() {
					term <- s.stableStore().SetUint64([]byte(raftfix.KeyCurrentTerm), 99)
				}()
			}
			if err := <-fatal; !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), strings.Replace(op, "image", "state.db", 1)) {
				t.Errorf("after a failed %s: fatal: %v", op, err)
			}
			late := s.Propose(entry(grant("b")))
			<-time.After(time.Minute) // time for elections
			if len(term) > 0 {
				t.Error("a term that is not on disk is told")
			}
			if err := s.Close(); op == "image write" && !errors.Is(err, syscall.EIO) {
				t.Errorf("after a failed %s: close: %v", op, err)
			}
			if _, err := late.Wait(); err == nil || len(fatal) > 0 {
				t.Errorf("after a failed %s: a proposal ends with %v; %d further reports", op, err, len(fatal))
			}
		})
	}
}

// TestABrokenDirectoryIsNotOpened: a store reports an error of the disk that came
// before it was opened.
func TestABrokenDirectoryIsNotOpened(t *testing.T) {
	d := openDir(t, t.TempDir())
	d.Inject(func(string) error { return syscall.EIO })
	if err := d.SetCluster("c"); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	d.Inject(nil)
	_, transport := raft.NewInmemTransport("n1")
	if s, err := Open(Config{Dir: d, Transport: transport}); !errors.Is(err, syscall.EIO) {
		t.Fatalf("opened %v, %v", s, err)
	}
}

// TestAFullDiskEndsTheStoreInOrder: Raft steps down because it cannot write its log,
// and is elected again. It must not panic when it cannot write its term either.
func TestAFullDiskEndsTheStoreInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fatal := make(chan error, 9)
		s := openSingle(t, t.TempDir(), func(c *Config) { c.OnFatal = func(err error) { fatal <- err } })
		s.cfg.Dir.Inject(func(op string) error {
			if strings.HasSuffix(op, " read") {
				return nil
			}
			return &fs.PathError{Op: "write", Path: raftlog.FileName, Err: syscall.ENOSPC}
		})
		if _, err := s.Propose(entry(grant("a"))).Wait(); err == nil {
			t.Error("an entry was committed that is on no disk")
		}
		if err := <-fatal; !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("fatal: %v", err)
		}
		_ = s.Close()
	})
}

// TestSlowDiskInVirtualTime: goroutines that wait for a slow disk do not stop the
// virtual time of a synctest bubble.
func TestSlowDiskInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := datadir.Open(t.TempDir(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		var ops []string
		d.Inject(func(op string) error {
			ops = append(ops, op)
			<-time.After(time.Second)
			return nil
		})
		began := time.Now()
		done := make(chan error, 2)
		go func() { done <- d.Log().SetUint64([]byte("k"), 1) }()
		go func() { done <- d.Log().StoreLog(&raft.Log{Index: 1, Term: 1}) }()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(began); took != 2*time.Second || len(ops) != 2 || !strings.Contains(strings.Join(ops, " "), "log append") {
			t.Errorf("%v took %v, want one after the other", ops, took)
		}
		d.Inject(nil)
	})
}
