package raftstore

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

func TestSlowWritesAreNotStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, t.TempDir(), func(c *Config) { c.OnHung = func(bool) { t.Error("reported as hung") } })
		s.cfg.Dir.Inject(func(op string) error {
			if op == "log append" {
				backoff.Sleep(t.Context(), 1900*time.Millisecond)
			}
			return nil
		})
		var last *Proposal
		for range 300 {
			last = s.Propose(entry())
			backoff.Sleep(t.Context(), time.Second)
		}
		<-last.Done()
	})
}

func TestBlockedStateMachineIsStuckUnlessItRestores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		s := openSingle(t, t.TempDir(), func(c *Config) { c.OnHung = hung.Store })
		expect := func(after time.Duration, want error) {
			t.Helper()
			backoff.Sleep(t.Context(), after)
			if err := s.Stuck(); !errors.Is(err, want) || hung.Load() != (want != nil) {
				t.Errorf("got %v and hung %v, want %v", err, hung.Load(), want)
			}
		}
		synctest.Wait()
		blocked := make(chan struct{})
		s.machine.onCommitted = func(datadir.Position) { <-blocked }
		s.machine.setReplacing(true)
		s.Propose(entry())
		synctest.Wait()
		s.Propose(entry())
		expect(time.Minute, nil)
		s.machine.setReplacing(false)
		expect(9*time.Second, nil)
		expect(2*time.Second, errApplyStuck)
		close(blocked)
		expect(time.Second, nil)
	})
}
