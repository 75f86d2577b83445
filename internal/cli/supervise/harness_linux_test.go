package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// The test binary also is the holder and its watchdog.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == WatchdogArg:
		os.Exit(Watchdog(os.Args[2:]))
	case filepath.Base(os.Args[0]) == "hold":
		os.Exit(hold(os.Args[1:]))
	}
	os.Exit(m.Run())
}

// hold runs a command under a lease with the TTL in $TTL, which is renewed until the file cut
// exists, and lost when the file lost exists. It leaves its pid and its result in files.
func hold(args []string) int {
	ttl, _ := time.ParseDuration(os.Getenv("TTL"))
	grace, _ := time.ParseDuration(os.Getenv("GRACE"))
	linger, _ := time.ParseDuration(os.Getenv("LINGER"))
	_ = os.WriteFile("holder", fmt.Appendln(nil, os.Getpid()), 0o600)
	for exists("waiting") {
		time.Sleep(groupPoll)
	}
	lost := make(chan struct{})
	go func() {
		for !exists("lost") {
			time.Sleep(groupPoll)
		}
		close(lost)
	}()
	path, err := exec.LookPath(args[0])
	if err != nil {
		path = args[0]
	}
	r, err := Run(context.Background(), Command{
		Path: path, Args: args, Env: os.Environ(), TTL: ttl, Grace: cmp.Or(grace, ttl/2), Lost: lost,
		Linger: linger, OnLinger: func() { _ = os.WriteFile("lingering", []byte("\n"), 0o600) },
		Remaining: func() time.Duration {
			if exists("cut") {
				return 0
			}
			return ttl
		},
	})
	_ = os.WriteFile("cut-short", fmt.Appendln(nil, r.CutShort), 0o600)
	var survivors error
	if r.Survivors {
		survivors = errors.New("survivors")
	}
	_ = os.WriteFile("result", fmt.Appendf(nil, "code %d, stopped %v, error %v\n", r.Code, r.Stopped, errors.Join(err, survivors)), 0o600)
	r.Interrupt.Raise()
	return r.Code
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// TTLs for tests that wait for the deadline, and for those that must never reach it.
const (
	short = "TTL=3s"
	long  = "TTL=1h"
)

// briefGrace lets a test with a long TTL wait for SIGKILL.
const briefGrace = "GRACE=1500ms"

// stubborn survives SIGTERM, as does its child. Both note the signal in a file. It leaves the
// pids of the watchdog, the command and, when all is ready, the child in files.
const stubborn = `echo $PPID >watchdog; echo $$ >command
sh -c 'trap "echo TERM >child-got" TERM; echo $$ >child; while :; do sleep 0.05; done' &
trap 'echo TERM >command-got' TERM; echo >ready
while :; do sleep 0.05; done`

// site is the working directory of a holder. It has the program hold, and the script job.
type site struct {
	*testing.T
	dir string
	env []string
}

func newSite(t *testing.T, ttl, job string) *site {
	t.Parallel()
	s := &site{T: t, dir: t.TempDir()}
	s.env = append(os.Environ(), ttl, "PATH="+s.dir+":"+os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0")
	self, err := os.Executable()
	s.check(err)
	s.check(os.Symlink(self, s.path("hold")))
	s.write("job", job)
	return s
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) write(name, text string) { s.check(os.WriteFile(s.path(name), []byte(text), 0o600)) }

// start runs a shell command in a new session, which has no terminal.
func (s *site) start(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	s.launch(cmd)
	return cmd
}

// launch starts the leader of a session, and kills that session after the test.
func (s *site) launch(cmd *exec.Cmd) {
	cmd.Dir, cmd.Env = s.dir, s.env
	s.check(cmd.Start())
	s.Cleanup(func() {
		testenv.Eventually(s, 30*time.Second, "the session has ended", func() (empty bool) {
			empty = true
			entries, _ := os.ReadDir("/proc")
			for _, entry := range entries {
				pid, _ := strconv.Atoi(entry.Name())
				if stat := statOf(pid); stat != nil && stat[0] != "Z" && stat[3] == strconv.Itoa(cmd.Process.Pid) {
					empty = false
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
			}
			return empty
		})
		_ = cmd.Wait() // only now, so that the id of the session is not reused
	})
}

// read waits until a file has a complete line, and returns its text.
func (s *site) read(name string) string {
	s.Helper()
	var text []byte
	testenv.Eventually(s, 30*time.Second, "the file "+name+" is written", func() bool {
		text, _ = os.ReadFile(s.path(name))
		return strings.HasSuffix(string(text), "\n")
	})
	return strings.TrimSpace(string(text))
}

func (s *site) want(name, text string) {
	s.Helper()
	if got := s.read(name); got != text {
		s.Fatalf("%s is %q, want %q", name, got, text)
	}
}

func (s *site) pid(name string) int {
	s.Helper()
	pid, err := strconv.Atoi(s.read(name))
	s.check(err)
	return pid
}

// awaitStubborn returns when the script stubborn has set its traps.
func (s *site) awaitStubborn() {
	s.read("child")
	s.read("ready")
}

// statOf returns the state, parent, group, session, terminal and foreground group of a
// process, and more; or nil if there is no such process.
func statOf(pid int) []string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil || len(text) == 0 {
		return nil
	}
	return strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
}

func (s *site) isDead(name string) bool {
	stat := statOf(s.pid(name))
	return stat == nil || stat[0] == "Z"
}

func (s *site) awaitDead(names ...string) {
	s.Helper()
	for _, name := range names {
		testenv.Eventually(s, 30*time.Second, name+" is dead", func() bool { return s.isDead(name) })
	}
}

func (s *site) awaitSuspended(names ...string) {
	s.Helper()
	for _, name := range names {
		testenv.Eventually(s, 30*time.Second, name+" is suspended", func() bool {
			stat := statOf(s.pid(name))
			return stat != nil && stat[0] == "T"
		})
	}
}
