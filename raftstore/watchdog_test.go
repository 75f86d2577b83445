package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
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

func TestHungDiskIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung, fatal := make(chan bool, 9), make(chan error, 9)
		s := openSingle(t, t.TempDir(), func(c *Config) {
			c.OnHung = func(h bool) { hung <- h }
			c.OnFatal = func(err error) { fatal <- err }
		})
		disk := &seam{op: "log append", stall: make(chan struct{})}
		s.disk.mu.Lock()
		s.disk.inject = disk.inject
		s.disk.mu.Unlock()

		started := time.Now()
		p := s.Propose(entry(grant("a")))
		if !<-hung {
			t.Fatal("told that it is over")
		}
		if took := time.Since(started); took < hungAfter || took > hungAfter+2*checkEvery {
			t.Errorf("told after %s", took)
		}
		if w := s.DiskWait(); w < hungAfter {
			t.Errorf("disk wait %s", w)
		}
		err := <-fatal
		if took := time.Since(started); took < fatalAfter || took > fatalAfter+2*checkEvery {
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
			s.disk.mu.Lock()
			s.disk.inject = disk.inject
			s.disk.mu.Unlock()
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

// TestNothingIsWrittenAfterAFailure: after a failed sync there is no other one, because
// that could succeed. Raft can still read its log.
func TestNothingIsWrittenAfterAFailure(t *testing.T) {
	w := newWatchdog()
	if err := w.write("log append", func() error { return syscall.EIO }); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	for name, write := range map[string]func(string, func() error) error{"do": w.write, "doBehind": w.writeInBackground} {
		ran := false
		err := write("image write", func() error { ran = true; return nil })
		if ran || !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: ran %v, %v", name, ran, err)
		}
	}
	for name, read := range map[string]func(string, func() error) error{"read": w.read, "readBehind": w.readInBackground} {
		ran := false
		if err := read("log read", func() error { ran = true; return nil }); !ran || err != nil {
			t.Errorf("%s: ran %v, %v", name, ran, err)
		}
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
				go func() {
					term <- (&raftValues{logStore: s.log, raftStopping: s.raftStopping}).SetUint64([]byte(keyCurrentTerm), 99)
				}()
			}
			if err := <-fatal; !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), op) {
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

func TestLackOfSpaceIsForgivenTwice(t *testing.T) {
	fatal := 0
	w := newWatchdog()
	w.onFatal = func(error) { fatal++ }
	full := fmt.Errorf("append: %w", &fs.PathError{Op: "write", Path: "raft.db", Err: syscall.ENOSPC})
	for i, step := range []struct {
		err   error
		fatal int
	}{{full, 0}, {full, 0}, {nil, 0}, {full, 0}, {full, 0}, {full, 1}, {full, 1}} {
		_ = w.write("write", func() error { return step.err })
		if fatal != step.fatal {
			t.Fatalf("step %d: fatal %d times, want %d", i, fatal, step.fatal)
		}
	}
	w = newWatchdog()
	w.onFatal = func(error) { fatal++ }
	_ = w.write("fsync", func() error { return &fs.PathError{Op: "sync", Path: "raft.db", Err: syscall.ENOSPC} })
	if fatal != 2 {
		t.Fatal("a failed fsync was forgiven")
	}
}

func TestBackgroundMayTakeLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatchdog()
		var fatal error
		w.onFatal = func(err error) { fatal = err }
		w.onHung = func(bool) { t.Error("hung") }
		_ = w.writeInBackground("image write", func() error {
			looks(w, backgroundTimeout-time.Second)
			if w.longestWait() != 0 || fatal != nil {
				t.Errorf("wait %s, fatal %v", w.longestWait(), fatal)
			}
			looks(w, 2*time.Second)
			return nil
		})
		if fatal == nil {
			t.Error("never fatal")
		}
	})
}

// looks lets time pass, with as many checks as watch makes.
func looks(w *watchdog, span time.Duration) {
	for end := time.Now().Add(span); time.Now().Before(end); {
		time.Sleep(checkEvery)
		w.checkCalls(false)
	}
}

// TestATimeWithoutLooksIsNoHang: a process that was stopped during a call, for longer
// than a disk may hang, continues normally.
func TestATimeWithoutLooksIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatchdog()
		w.onFatal = func(err error) { t.Error(err) }
		w.onHung = func(bool) { t.Error("hung") }
		_ = w.write("log append", func() error {
			looks(w, time.Second)
			time.Sleep(2 * fatalAfter) // like SIGSTOP: there are no checks in this time
			w.checkCalls(false)
			if got := w.longestWait(); got > time.Second+maxPeriods*checkEvery {
				t.Errorf("waits for %s", got)
			}
			return nil
		})
	})
}

// TestADiskIsSlowWhenItsWritesAre: one long write does not make a disk slow, and a slow
// disk becomes fast only after many quick writes.
func TestADiskIsSlowWhenItsWritesAre(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatchdog()
		write := func(n int, took time.Duration) {
			for range n {
				_ = w.write("log append", func() error { <-time.After(took); return nil })
				w.advanceRunTime()
			}
		}
		check := func(what string, slow, fast bool) {
			t.Helper()
			if (w.slowFor() > 0) != slow || w.isFast() != fast {
				t.Errorf("%s: slow for %v, fast %v", what, w.slowFor(), w.isFast())
			}
		}
		check("no write yet", false, false)
		write(paceWrites, time.Millisecond)
		check("quick writes", false, true)
		write(1, 400*time.Millisecond)
		check("one long write", false, false)
		write(paceWrites, 300*time.Millisecond)
		check("slow writes", true, false)
		write(4, time.Millisecond)
		check("some quick writes", false, false)
		write(4*paceWrites, time.Millisecond)
		check("many quick writes", false, true)
	})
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
			return &fs.PathError{Op: "write", Path: logName, Err: syscall.ENOSPC}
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
		d, err := OpenDir(t.TempDir(), "n1")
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
		go func() { done <- d.log.SetUint64([]byte("k"), 1) }()
		go func() { done <- d.log.StoreLog(&raft.Log{Index: 1, Term: 1}) }()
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
