package supervise

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"
)

// Scripts for the command.
const (
	reader  = `echo $$ >command; read a; echo "$a" >first; read b; echo "$b" >second`
	sleeper = `echo $$ >command; exec sleep 600`
)

// console is a program on a pseudo-terminal.
type console struct {
	*site
	keyboard *os.File
}

func (s *site) onTerminal(name string, args ...string) *console {
	testenv.NeedPrograms(s.T, name)
	master, terminal := clitest.OpenTerminal(s.T)
	var screen bytes.Buffer
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_, _ = io.Copy(&screen, master)
	}()
	s.Cleanup(func() {
		terminal.Close()
		<-closed
		s.Log(screen.String())
	})
	cmd := exec.Command(name, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	s.env = append(s.env, "HISTFILE=")
	s.launch(cmd)
	return &console{s, master}
}

// shell types a line into a new interactive shell.
func (s *site) shell(line string) *console {
	c := s.onTerminal("bash", "--norc", "--noediting", "-i")
	c.press(line + "\n")
	return c
}

func (c *console) press(keys string) {
	_, err := c.keyboard.WriteString(keys)
	c.check(err)
}

func (c *console) hasTerminal(name string) bool {
	stat := statOf(c.pid(name))
	return stat != nil && stat[2] == stat[5]
}

func (c *console) awaitTerminal(name string) {
	c.Helper()
	testenv.Eventually(c, 30*time.Second, name+" has the terminal", func() bool { return c.hasTerminal(name) })
}

// awaitPrompt returns when the shell, which leads the session, has the terminal.
func (c *console) awaitPrompt() {
	c.Helper()
	testenv.Eventually(c, 30*time.Second, "the shell has the terminal", func() bool {
		stat := statOf(c.pid("holder"))
		return stat == nil || stat[3] == stat[5]
	})
}

// ways are ways to start the holder. Only in the first is it alone in its process group.
var ways = map[string]string{
	"alone":    "hold sh job",
	"pipeline": "hold sh job | cat",
	"script":   "bash -c 'hold sh job; :'",
}

func TestCommandReadsTheTerminalAcrossCtrlZ(t *testing.T) {
	for name, line := range ways {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, long, reader).shell(line)
			c.awaitTerminal("command")
			c.press("one\n")
			c.want("first", "one")
			c.press(ctrlZ)
			c.awaitSuspended("command", "holder")
			c.awaitPrompt()
			c.press("fg\n")
			c.awaitTerminal("command")
			c.press("two\n")
			c.want("second", "two")
			c.want("result", "code 0, stopped false, error <nil>")
		})
	}
}

func TestCtrlCReachesTheCommandOnce(t *testing.T) {
	// The holder forwards in order, so SIGUSR1 arrives after a second SIGINT would.
	const counter = `trap 'echo INT >>got' INT; trap 'exit 0' USR1; echo $$ >command; while :; do sleep 0.01; done`
	for name, line := range ways {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, long, counter).shell(line)
			if c.hasTerminal("command") != (name == "alone") {
				t.Error("the wrong group has the terminal")
			}
			c.press(ctrlC)
			c.read("got")
			c.check(syscall.Kill(c.pid("holder"), syscall.SIGUSR1))
			c.read("result")
			c.want("got", "INT")
		})
	}
}

func TestCtrlCStopsAScript(t *testing.T) {
	for _, shell := range []string{"bash", "sh"} {
		for name, job := range map[string]string{"": sleeper, " whose command has the terminal": "stty sane; " + sleeper} {
			t.Run(shell+name, func(t *testing.T) {
				c := newSite(t, long, job).shell(shell + ` -c 'echo $$ >script; hold sh job; echo >continued'`)
				c.read("command")
				c.press(ctrlC)
				c.awaitDead("script")
				c.want("result", "code 130, stopped false, error <nil>")
				if exists(c.path("continued")) {
					t.Error("the script continued")
				}
			})
		}
	}
}

func TestSuspendedJobIsStoppedInTime(t *testing.T) {
	for name, line := range ways {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, short, sleeper).shell(line)
			testenv.Eventually(c, 30*time.Second, "sleep runs", func() bool {
				name, _ := os.ReadFile("/proc/" + strconv.Itoa(c.pid("command")) + "/comm")
				return string(name) == "sleep\n"
			})
			c.press(ctrlZ)
			c.awaitSuspended("holder")
			c.awaitDead("command")
			c.awaitPrompt()
			c.press("fg\n")
			c.want("result", "code 143, stopped true, error <nil>")
		})
	}
}

// The shell sends SIGTERM and SIGCONT. A command that was resumed first would read the terminal
// and be suspended again.
func TestKillEndsASuspendedJob(t *testing.T) {
	for name, line := range ways {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, long, reader).shell(line)
			c.awaitTerminal("command")
			c.press("one\n")
			c.want("first", "one")
			c.press(ctrlZ)
			c.awaitSuspended("command", "holder")
			c.awaitPrompt()
			c.press("kill %1\n")
			c.want("result", "code 143, stopped false, error <nil>")
		})
	}
}

func TestScriptGetsTheTerminalBack(t *testing.T) {
	for _, victim := range []string{"command", "holder", "watchdog"} {
		t.Run("after the death of the "+victim, func(t *testing.T) {
			c := newSite(t, long, "echo $PPID >watchdog; "+reader).shell(`sh -c 'echo $$ >script; hold sh job; sleep 600'`)
			c.awaitTerminal("command")
			c.check(syscall.Kill(c.pid(victim), syscall.SIGKILL))
			c.awaitTerminal("script")
		})
	}
}

func TestBackgroundJobWaitsForTheTerminal(t *testing.T) {
	c := newSite(t, long, reader).shell("hold sh job & wait $!; echo $? >status")
	c.want("status", strconv.Itoa(128+int(syscall.SIGTTIN)))
	c.press("fg\n")
	c.awaitTerminal("command")
	c.press("one\n")
	c.want("first", "one")
}

func TestPagerGetsTheTerminalBack(t *testing.T) {
	c := newSite(t, long, `echo $$ >command; read password; echo output; exec sleep 600`).
		shell(`hold sh job | sh -c 'read output; echo $$ >pager; read key </dev/tty; echo $key >key'`)
	c.awaitTerminal("command")
	c.press("secret\n")
	c.awaitTerminal("pager")
	c.press("q\n")
	c.want("key", "q")
}

func TestNestedCommandGetsTheTerminal(t *testing.T) {
	c := newSite(t, long, reader).shell("hold hold sh job | cat")
	c.awaitTerminal("command")
	c.press("one\n")
	c.want("first", "one")
}

// As under ssh -t or docker run -it, where nobody could resume the holder.
func TestCtrlZWithoutAShellIsIgnored(t *testing.T) {
	c := newSite(t, long, reader).onTerminal("sh", "-c", "exec hold sh job")
	c.awaitTerminal("command")
	c.press(ctrlZ + "one\n")
	c.want("first", "one")
}

func TestOrphanThatNeedsTheTerminalIsStopped(t *testing.T) {
	c := newSite(t, long, "until [ -e orphaned ]; do sleep 0.01; done; read a </dev/tty").shell("(hold sh job &); echo >orphaned")
	if result := c.read("result"); !strings.Contains(result, "it needs the terminal") {
		t.Error(result)
	}
}

func TestTerminalModesAreResetAfterALoss(t *testing.T) {
	s := newSite(t, long, "stty raw -echo; "+sleeper)
	s.onTerminal("sh", "-c", "stty -g >before; hold sh job; stty -g >after")
	s.read("command")
	s.write("lost", "")
	s.want("after", s.read("before"))
}

func TestJobsOfAShellEndWithTheLease(t *testing.T) {
	s := newSite(t, short, sleeper)
	c := s.onTerminal("sh", "-c", "stty -g >before; hold bash --norc -i; stty -g >after")
	c.press("sleep 600 & echo $! >child; sh job\n")
	c.awaitTerminal("command")
	s.write("lost", "")
	s.want("after", s.read("before"))
	if !s.isDead("command") || !s.isDead("child") {
		t.Error("a job has survived")
	}
}
