//go:build deploy && linux

package guides_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// TestGuidesTutorial types every command of start.md into one shell, and expects the output that
// the page shows. Only the ports differ: each of the page's ports stands for one free port.
func TestGuidesTutorial(t *testing.T) {
	t.Parallel()
	addrs := map[string]string{}
	relocate := func(addr string) string {
		if addrs[addr] == "" {
			addrs[addr] = clustertest.Addr(t)
		}
		return addrs[addr]
	}
	shell := startTerminal(t, relocate("127.0.0.1:7700"))
	for _, b := range readBlocks(t, "start") {
		if b.language != "console" {
			t.Fatalf("only console blocks can be run:\n%s", b.code)
		}
		shell.play(nodeAddr.ReplaceAllStringFunc(b.code, relocate))
	}
	shell.expect(`echo "jobs: ($(jobs -pr))"`, "jobs: ()")
	for written, addr := range addrs {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			t.Errorf("the tutorial leaves %s in use", written)
		}
	}
}

var (
	nodeAddr = regexp.MustCompile(`127\.0\.0\.1:77\d\d`)
	// varying matches the output that differs between runs: epochs, message ids, times, delays and terms.
	varying = regexp.MustCompile(`\d{16}|[\da-f-]{36}|[\d-]{10} [\d:.]{12}|\d+ms|term \d+`)
	// repeatable matches the commands that a reader repeats if they come too early.
	repeatable = regexp.MustCompile(`^rollcall (alive|owner|status|incidents|why|cluster|heartbeat)\b`)
)

// A terminal is a shell that gets one command at a time.
type terminal struct {
	*testing.T
	shell *localcluster.Process
	input io.Writer
}

// startTerminal starts a shell in which addr is the default address of nodes and clients.
func startTerminal(t *testing.T, addr string) *terminal {
	cmd := localcluster.Command("bash")
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Env, "PATH="+filepath.Dir(rollcall)+":"+os.Getenv("PATH"), "TMPDIR="+cmd.Dir, "ROLLCALL_HTTP_ADDR="+addr, "ROLLCALL_ADDR=http://"+addr)
	input, err := cmd.StdinPipe()
	check(t, err)
	term := &terminal{t, clustertest.StartProcess(t, "shell", cmd), input}
	t.Cleanup(func() { term.shell.Stop(timeout) })
	term.enter(`trap 'kill -CONT $(jobs -p); kill $(jobs -p); wait' EXIT`)
	return term
}

func (t *terminal) screen() string {
	text, err := os.ReadFile(t.shell.LogFile)
	check(t.T, err)
	return string(text)
}

// enter types a command, and waits for the next prompt.
func (t *terminal) enter(command string) {
	const prompt = "<prompt>"
	start := len(t.screen())
	_, err := fmt.Fprintf(t.input, "%s\necho '%s'\n", command, prompt)
	check(t.T, err)
	clustertest.Await(t.T, timeout, func(context.Context) error {
		if !strings.Contains(t.screen()[start:], prompt) {
			return fmt.Errorf("%s has not ended", command)
		}
		return nil
	}, t.shell)
}

// play enters each command of a console block, and expects the output below it.
func (t *terminal) play(console string) {
	for _, step := range strings.Split("\n"+console, "\n$ ")[1:] {
		command, output, _ := strings.Cut(step, "\n")
		t.expect(command, output)
	}
}

// expect enters a command, and waits for these lines of output, in which … stands for any text.
func (t *terminal) expect(command, output string) {
	pattern := regexp.MustCompile(` +`).ReplaceAllString(regexp.QuoteMeta(varying.ReplaceAllString(output, "…")), " +")
	want := regexp.MustCompile("(?m)^" + strings.ReplaceAll(pattern, "…", ".*") + "$")
	start := len(t.screen())
	t.enter(command)
	clustertest.Await(t.T, timeout, func(context.Context) error {
		if output == "" || want.MatchString(t.screen()[start:]) {
			return nil
		}
		if repeatable.MatchString(command) {
			t.enter(command)
		}
		return fmt.Errorf("%s has not printed:\n%s", command, output)
	}, t.shell)
}
