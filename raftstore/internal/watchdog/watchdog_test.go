package watchdog

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestNothingIsWrittenAfterAFailure: after a failed sync there is no other one, because
// that could succeed. Raft can still read its log.
func TestNothingIsWrittenAfterAFailure(t *testing.T) {
	w := New()
	if err := w.Write("log append", func() error { return syscall.EIO }); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	for name, write := range map[string]func(string, func() error) error{"do": w.Write, "doBehind": w.WriteInBackground} {
		ran := false
		err := write("image write", func() error { ran = true; return nil })
		if ran || !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: ran %v, %v", name, ran, err)
		}
	}
	for name, read := range map[string]func(string, func() error) error{"read": w.Read, "readBehind": w.ReadInBackground} {
		ran := false
		if err := read("log read", func() error { ran = true; return nil }); !ran || err != nil {
			t.Errorf("%s: ran %v, %v", name, ran, err)
		}
	}
}

func TestLackOfSpaceIsForgivenTwice(t *testing.T) {
	fatal := 0
	w := New()
	w.OnFatal = func(error) { fatal++ }
	full := fmt.Errorf("append: %w", &fs.PathError{Op: "write", Path: "raft.db", Err: syscall.ENOSPC})
	for i, step := range []struct {
		err   error
		fatal int
	}{{full, 0}, {full, 0}, {nil, 0}, {full, 0}, {full, 0}, {full, 1}, {full, 1}} {
		_ = w.Write("write", func() error { return step.err })
		if fatal != step.fatal {
			t.Fatalf("step %d: fatal %d times, want %d", i, fatal, step.fatal)
		}
	}
	w = New()
	w.OnFatal = func(error) { fatal++ }
	_ = w.Write("fsync", func() error { return &fs.PathError{Op: "sync", Path: "raft.db", Err: syscall.ENOSPC} })
	if fatal != 2 {
		t.Fatal("a failed fsync was forgiven")
	}
}

func TestBackgroundMayTakeLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New()
		var fatal error
		w.OnFatal = func(err error) { fatal = err }
		w.OnHung = func(bool) { t.Error("hung") }
		_ = w.WriteInBackground("image write", func() error {
			looks(w, BackgroundTimeout-time.Second)
			if w.LongestWait() != 0 || fatal != nil {
				t.Errorf("wait %s, fatal %v", w.LongestWait(), fatal)
			}
			looks(w, 2*time.Second)
			return nil
		})
		if fatal == nil {
			t.Error("never fatal")
		}
	})
}

// looks lets time pass, with as many checks as Watch makes.
func looks(w *Watchdog, span time.Duration) {
	for end := time.Now().Add(span); time.Now().Before(end); {
		time.Sleep(CheckEvery)
		w.checkCalls(false)
	}
}

// TestATimeWithoutLooksIsNoHang: a process that was stopped during a call, for longer
// than a disk may hang, continues normally.
func TestATimeWithoutLooksIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New()
		w.OnFatal = func(err error) { t.Error(err) }
		w.OnHung = func(bool) { t.Error("hung") }
		_ = w.Write("log append", func() error {
			looks(w, time.Second)
			time.Sleep(2 * FatalAfter) // like SIGSTOP: there are no checks in this time
			w.checkCalls(false)
			if got := w.LongestWait(); got > time.Second+maxPeriods*CheckEvery {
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
		w := New()
		write := func(n int, took time.Duration) {
			for range n {
				_ = w.Write("log append", func() error { <-time.After(took); return nil })
				w.advanceRunTime()
			}
		}
		check := func(what string, slow, fast bool) {
			t.Helper()
			if (w.SlowFor() > 0) != slow || w.IsFast() != fast {
				t.Errorf("%s: slow for %v, fast %v", what, w.SlowFor(), w.IsFast())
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
