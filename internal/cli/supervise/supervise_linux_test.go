package supervise

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestGroupGetsSIGTERMAndThenSIGKILL(t *testing.T) {
	for name, c := range map[string]struct {
		fault     func(*site)
		hasResult bool
	}{
		"renewals fail":          {func(s *site) { s.write("cut", "") }, true},
		"the lease is lost":      {func(s *site) { s.write("lost", "") }, true},
		"the job is killed":      {func(s *site) { s.check(syscall.Kill(-s.pid("holder"), syscall.SIGKILL)) }, false},
		"the job is stopped":     {func(s *site) { s.check(syscall.Kill(-s.pid("holder"), syscall.SIGSTOP)) }, false},
		"the command is stopped": {func(s *site) { s.check(syscall.Kill(-s.pid("command"), syscall.SIGSTOP)); s.write("cut", "") }, true},
		"the watchdog is stopped": {func(s *site) {
			s.check(syscall.Kill(s.pid("watchdog"), syscall.SIGSTOP))
			s.write("cut", "")
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, short, stubborn)
			s.start("exec hold sh job")
			s.awaitStubborn()
			c.fault(s)
			s.awaitDead("command", "child", "watchdog")
			s.want("command-got", "TERM")
			s.want("child-got", "TERM")
			if c.hasResult {
				s.want("result", "code 137, stopped true, error <nil>")
			}
		})
	}
}

func TestSIGKILLIsDueBeforeTheExpiry(t *testing.T) {
	for _, c := range []Command{
		{TTL: 500 * time.Millisecond, Grace: 250 * time.Millisecond},
		{TTL: 10 * time.Second, Grace: time.Nanosecond},
		{TTL: 24 * time.Hour, Grace: 6 * time.Hour},
	} {
		sleep := exec.Command("sleep", "60")
		sleep.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := sleep.Start(); err != nil {
			t.Fatal(err)
		}
		expiry := now() + c.stopMargin()
		w := watchdog{setup: setup{Expiry: expiry, StopMargin: c.stopMargin(), KillMargin: c.killMargin()}, group: sleep.Process.Pid}
		w.enforce()
		w.obey(order{Expiry: expiry + c.TTL, Stop: true}) // too late
		if early := expiry - w.killAt; w.terminatedAt == 0 || early < 25*time.Millisecond || early > time.Second {
			t.Errorf("TTL %v: SIGTERM sent: %v; SIGKILL is due %v before the expiry", c.TTL, w.terminatedAt != 0, early)
		}
		_ = sleep.Process.Kill()
		_ = sleep.Wait()
	}
}

// As under cpulimit. Reports of all these suspensions would fill the socket to the holder.
func TestStoppedHolderDoesNotBlockTheWatchdog(t *testing.T) {
	s := newSite(t, short, sleeper)
	s.start("exec hold sh job")
	command := s.pid("command")
	s.check(syscall.Kill(s.pid("holder"), syscall.SIGSTOP))
	for range 1000 {
		if syscall.Kill(command, syscall.SIGSTOP) != nil {
			break
		}
		time.Sleep(time.Millisecond)
		_ = syscall.Kill(command, syscall.SIGCONT)
	}
	s.awaitDead("command")
}

// Many servers take a second SIGTERM as the order to skip their graceful shutdown.
func TestChildOfAScriptGetsSIGTERMOnce(t *testing.T) {
	s := newSite(t, long, `echo $$ >command; trap 'until [ -s got ]; do sleep 0.01; done; exit' TERM
sh -c 'trap "echo TERM >>got" TERM; trap "echo >done" USR1; echo >ready; until [ -e done ]; do sleep 0.01; done' &
wait`)
	s.start("exec hold sh job")
	s.read("ready")
	s.check(syscall.Kill(s.pid("holder"), syscall.SIGTERM))
	testenv.Eventually(s, 30*time.Second, "the command is reaped", func() bool { return statOf(s.pid("command")) == nil })
	s.check(syscall.Kill(s.pid("holder"), syscall.SIGUSR1)) // it arrives after a second SIGTERM would
	s.read("result")
	s.want("got", "TERM")
}

func TestRenewalsKeepTheCommandRunning(t *testing.T) {
	s := newSite(t, short, "sleep 3.2; exit 7")
	s.start("exec hold sh job")
	s.want("result", "code 7, stopped false, error <nil>")
}

func TestLeftoversAreGoneWhenRunReturns(t *testing.T) {
	s := newSite(t, long, `sh -c 'trap "echo TERM >child-got" TERM; echo $$ >child; while :; do sleep 0.05; done' &
until [ -s child ]; do sleep 0.01; done`)
	s.start(briefGrace + " exec hold sh job")
	s.want("result", "code 0, stopped false, error <nil>")
	if stat := statOf(s.pid("child")); stat != nil {
		t.Errorf("the child is in state %s", stat[0])
	}
	s.want("child-got", "TERM")
}

func TestGroupDiesWithItsWatchdog(t *testing.T) {
	for _, name := range []string{"alone", "and the holder"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, long, stubborn)
			s.start("exec hold sh job")
			s.awaitStubborn()
			if name != "alone" {
				s.check(syscall.Kill(s.pid("holder"), syscall.SIGSTOP))
				s.awaitSuspended("holder")
			}
			s.check(syscall.Kill(s.pid("watchdog"), syscall.SIGKILL))
			s.awaitDead("command", "child")
			if name == "alone" && !strings.Contains(s.read("result"), "its watchdog process ended (signal: killed)") {
				t.Error(s.read("result"))
			}
		})
	}
}

func TestSignalsReachTheWholeGroup(t *testing.T) {
	s := newSite(t, long, stubborn)
	s.start("exec hold sh job")
	s.awaitStubborn()
	s.check(syscall.Kill(s.pid("watchdog"), syscall.SIGTERM)) // as pkill would
	s.check(syscall.Kill(s.pid("holder"), syscall.SIGTERM))
	s.want("command-got", "TERM")
	s.want("child-got", "TERM")
	s.check(syscall.Kill(s.pid("holder"), syscall.SIGUSR1))
	s.want("result", "code 138, stopped false, error <nil>")
}

func TestNestedCommandEndsWithTheOuterLease(t *testing.T) {
	s := newSite(t, short, stubborn)
	s.start("mkdir outer; cd outer; exec hold sh -c 'cd ..; exec env " + long + " hold sh job'")
	s.awaitStubborn()
	s.write("outer/cut", "")
	s.awaitDead("command", "child")
	s.want("child-got", "TERM")
}

func TestCommandInheritsFilesAndNohup(t *testing.T) {
	s := newSite(t, long, `kill -HUP $$; printf '%s\n' "$1" >&3; ls /proc/self/fd | xargs >files`)
	s.start(`ls /proc/self/fd 3>out | xargs >expected; exec nohup hold sh job "$(printf 'a\377')" 3>out`)
	s.want("result", "code 0, stopped false, error <nil>")
	s.want("out", "a\xff")
	s.want("files", s.read("expected"))
}

func TestBinaryMayBeReplacedDuringTheWait(t *testing.T) {
	s := newSite(t, long, "exit 7")
	s.write("waiting", "")
	s.start("mkdir bin; cp -L hold bin/hold; exec bin/hold sh job")
	s.read("holder")
	s.check(os.Rename(s.path("waiting"), s.path("bin/hold")))
	s.want("result", "code 7, stopped false, error <nil>")
}

// Nobody else reaps orphans there, and their zombies would count as survivors.
func TestHolderAsPID1(t *testing.T) {
	const unshare = "unshare --user --map-root-user --pid --fork "
	if out, err := exec.Command("sh", "-c", unshare+"true").CombinedOutput(); err != nil {
		testenv.Missing(t, "user and PID namespaces: %v: %s", err, out)
	}
	s := newSite(t, long, "sleep 600 & sleep 600 &")
	s.start("exec " + unshare + "hold sh job")
	s.want("holder", "1")
	s.want("result", "code 0, stopped false, error <nil>")
}

func TestCommandIsNotStartedAfterItsDeadline(t *testing.T) {
	s := newSite(t, long, "echo >started")
	s.write("cut", "")
	s.start("exec hold sh job")
	s.want("result", "code 0, stopped false, error "+ErrTooLate.Error())
	if exists(s.path("started")) {
		t.Error("it was started")
	}
}

func TestStartErrors(t *testing.T) {
	c := Command{Path: "/dev/null", Args: []string{"null"}, Env: os.Environ(), TTL: time.Hour, Remaining: func() time.Duration { return time.Hour }}
	if _, err := Run(t.Context(), c); !errors.As(err, new(*StartError)) || !errors.Is(err, os.ErrPermission) {
		t.Errorf("a file that is no program: %v", err)
	}
	lost := make(chan struct{})
	close(lost)
	c.Lost = lost
	if _, err := Run(t.Context(), c); !errors.Is(err, ErrTooLate) {
		t.Errorf("after an eviction: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Run(ctx, c); !errors.Is(err, ErrInterrupted) {
		t.Errorf("after a signal: %v", err)
	}
	if code := Watchdog(nil); code != 2 {
		t.Errorf("a watchdog without a holder exits with %d", code)
	}
}
