// Package clitest runs commands in tests, against a fake node.
package clitest

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// CLI builds a fresh root command for each command line.
type CLI func() *cobra.Command

// Of returns a CLI that has only the given commands.
func Of(commands func() []*cobra.Command) CLI {
	return func() *cobra.Command { return command.NewRoot(commands()) }
}

// Exec runs a command line and returns its exit code.
func (c CLI) Exec(args []string, out, errOut io.Writer) int {
	return command.Execute(c(), args, out, errOut)
}

// Run runs a command line and checks its exit code.
func (c CLI) Run(t *testing.T, wantCode int, args ...string) (out, errOut string) {
	t.Helper()
	var o, e bytes.Buffer
	if code := c.Exec(args, &o, &e); code != wantCode {
		t.Fatalf("rollcall %s: exit code %d, want %d; stderr %q", strings.Join(args, " "), code, wantCode, e.String())
	}
	return o.String(), e.String()
}

// RunOnTerminal is Run with a standard error that passes for a terminal, and so gets hints.
func (c CLI) RunOnTerminal(t *testing.T, wantCode int, args ...string) (out, errOut string) {
	t.Helper()
	var o, e bytes.Buffer
	if code := c.Exec(args, &o, Terminal(t, &e)); code != wantCode {
		t.Fatalf("rollcall %s: exit code %d, want %d; stderr %q", strings.Join(args, " "), code, wantCode, e.String())
	}
	return o.String(), e.String()
}

// Terminal is AsTerminal until the end of a test.
func Terminal(t *testing.T, w io.Writer) io.Writer {
	t.Helper()
	terminal, err := AsTerminal(w)
	if err != nil {
		testenv.Missing(t, "a pseudo-terminal: %v", err)
	}
	t.Cleanup(func() { _ = terminal.Close() })
	return terminal
}

// AsTerminal returns a writer to w, behind which render.IsTerminal finds a pseudo-terminal.
func AsTerminal(w io.Writer) (io.WriteCloser, error) {
	file, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	return terminalWriter{Writer: w, file: file}, err
}

type terminalWriter struct {
	io.Writer
	file *os.File
}

func (w terminalWriter) Unwrap() io.Writer { return w.file }
func (w terminalWriter) Close() error      { return w.file.Close() }

// FakeNode returns the answers that a test gives it, and records the requests.
type FakeNode struct {
	mu        sync.Mutex
	Responses map[string]string // by method and path
	asked     []string          // method, path, query and body
}

// StartFake starts a node and points the environment at it.
func StartFake(t *testing.T, answers map[string]string) *FakeNode {
	t.Helper()
	f := &FakeNode{Responses: answers}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	return f
}

func (f *FakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	what := r.Method + " " + r.URL.EscapedPath()
	f.asked = append(f.asked, strings.TrimSpace(what+" "+r.URL.RawQuery+" "+string(body)))
	answer, ok := f.Responses[what]
	if !ok {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(404)
		answer = `{"status":404,"code":"not_found","detail":"nothing is here"}`
	}
	if strings.Contains(answer, `"code":"no_leader"`) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(503)
	}
	_, _ = io.WriteString(w, answer)
}

// RequestLines returns the method, path, query and body of each request so far.
func (f *FakeNode) RequestLines() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.asked
}

// CheckLines compares two lists of lines.
func CheckLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// CheckText compares the output of print with want, without the line feed at the
// beginning of want.
func CheckText(t *testing.T, print func(io.Writer) error, want string) {
	t.Helper()
	var b bytes.Buffer
	if err := print(&b); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(trimRight(strings.Split(b.String(), "\n")), "\n")
	if want = strings.TrimPrefix(want, "\n"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func trimRight(lines []string) []string {
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return lines
}

// refusing is a standard output that takes nothing.
type refusing struct{ err error }

func (r refusing) Write([]byte) (int, error) { return 0, r.err }

// FullDisk is a standard output on a full disk.
var FullDisk = refusing{&os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.ENOSPC}}

// WriteFile writes a temporary file and returns its path.
func WriteFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rollcall.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// AsPowerShellSaves returns ASCII text as UTF-16 with a byte order mark and CRLF.
func AsPowerShellSaves(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(strings.ReplaceAll(text, "\n", "\r\n"), ""), "\x00") + "\x00"
}
