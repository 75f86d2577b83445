package service

import (
	"bytes"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
)

// fakeSystemd collects the messages of a notifier. tests/e2e has a real socket.
type fakeSystemd struct {
	*Notifier
	t        *testing.T
	mu       sync.Mutex
	received strings.Builder
}

func runNotifier(t *testing.T, s *State) *fakeSystemd {
	t.Setenv("NOTIFY_SOCKET", "unused")
	t.Setenv("WATCHDOG_USEC", "30000000")
	t.Setenv("WATCHDOG_PID", "")
	d := &fakeSystemd{Notifier: NewNotifier(s, slog.New(slog.DiscardHandler)), t: t}
	d.notify = func(message string) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.received.WriteString(message + "\n")
		return nil
	}
	go d.Run(t.Context())
	return d
}

// expect lets time pass, and checks the messages since the last call against patterns. A pattern
// that begins with ! must not match.
func (d *fakeSystemd) expect(wait time.Duration, patterns ...string) {
	d.t.Helper()
	time.Sleep(wait)
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range patterns {
		pattern, absent := strings.CutPrefix(p, "!")
		if regexp.MustCompile(pattern).MatchString(d.received.String()) == absent {
			d.t.Errorf("want %q, got %.300q", p, d.received.String())
		}
	}
	d.received.Reset()
}

func TestStartIsCompleteWhenTheNodeHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, behind := NewState(), api.Status{Leader: "n2", Ready: errors.New("behind")}
		d := runNotifier(t, s)
		d.expect(time.Minute, "STATUS=not ready: this node is loading", "!READY")
		d.expect(time.Minute, "EXTEND_TIMEOUT_USEC=60000000", "WATCHDOG=1", "!READY", "!STATUS")
		d.Reload(func() {})
		d.expect(0, "!RELOADING", "!READY")
		n := observeFake(t, s, vitals{status: behind, installing: true, blocked: true})
		d.expect(5*time.Minute, "STATUS=not ready: behind", "EXTEND", "WATCHDOG", "!READY")
		n.set(vitals{status: behind, behind: true, applying: true})
		d.expect(5*time.Minute, "EXTEND", "!READY")
		n.set(vitals{})
		d.expect(time.Second, "READY=1\nSTATUS=ready\n")
		n.set(vitals{status: api.Status{Ready: errNoLeader}})
		d.expect(time.Minute, "STATUS=not ready: no leader", "WATCHDOG", "!READY", "!EXTEND")
		d.Reload(func() { d.expect(0, "^RELOADING=1\n", "!READY") })
		d.expect(0, "^READY=1\n")
		d.Stopping(nil)
		d.Reload(func() {})
		d.expect(time.Minute, "^STOPPING=1\nSTATUS=stopping\n$")
		d.Stopping(errors.New("two\nREADY=1"))
		d.expect(0, "^STOPPING=1\nSTATUS=failed: two READY=1\n$")
	})
}

func TestStartIsCompleteWhenTheNodeOnlyWaits(t *testing.T) {
	unready := api.Status{Ready: errNoLeader}
	for status, c := range map[string]struct {
		after time.Duration
		begin func(*testing.T, *State)
	}{
		"no leader is known":  {readyGrace, func(t *testing.T, s *State) { observeFake(t, s, vitals{status: unready}) }},
		"no leader":           {time.Minute + readyGrace, func(t *testing.T, s *State) { observeFake(t, s, vitals{status: unready, behind: true}) }},
		"this node waits for": {readyGrace, func(_ *testing.T, s *State) { s.SetResolved(false) }},
		"removed":             {0, func(_ *testing.T, s *State) { s.Exclude(errors.New("removed")) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewState()
			c.begin(t, s)
			d := runNotifier(t, s)
			if c.after > 0 {
				d.expect(c.after-time.Second, "!READY")
			}
			d.expect(2*time.Second, "READY=1\nSTATUS=not ready: "+status)
			d.expect(time.Minute, "WATCHDOG", "!READY")
		})
	}
}

func TestWatchdogStopsInADeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewState()
		n, d := observeFake(t, s, vitals{blocked: true}), runNotifier(t, s)
		d.expect(blockedDuration+time.Second, "STATUS=not ready: the expiry loop")
		d.expect(time.Minute, "!WATCHDOG")
		n.set(vitals{})
		d.expect(time.Second, "WATCHDOG", "STATUS=ready")
	})
}

func TestUnreadSocketDoesNotBlockTheExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		n := &Notifier{log: slog.New(slog.NewTextHandler(&log, nil)), notify: func(string) error {
			<-t.Context().Done()
			return nil
		}}
		began := time.Now()
		n.report(Report{})
		n.report(Report{})
		n.Stopping(nil)
		if took := time.Since(began); took != sendTimeout || strings.Count(log.String(), "cannot notify systemd") != 1 {
			t.Errorf("took %v, and logged %s", took, &log)
		}
	})
}
