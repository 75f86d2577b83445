package cli

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/secret"
)

// loggingNode is a secured node in a process of its own.
type loggingNode struct {
	t               *testing.T
	process         *exec.Cmd
	endpoint, token string
}

func startLoggingNode(t *testing.T, stderr io.Writer, args ...string) *loggingNode {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // kills a node that hangs
	t.Cleanup(cancel)
	file := clitest.WriteFile(t, secret.New())
	token, _ := rollcall.Run(t, 0, "secret", "show", "admin-token", "--secret-file", file)
	n := &loggingNode{t: t, token: strings.TrimSpace(token)}
	n.process = exec.CommandContext(ctx, "rollcall", append([]string{
		"dev", "--http-addr", "127.0.0.1:0", "--data-dir", t.TempDir(), "--secret-file", file, "--secret-mode", "permit",
	}, args...)...)
	n.process.Stderr = stderr
	stdout, err := n.process.StdoutPipe()
	if err == nil {
		err = n.process.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	banner, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatalf("the node did not get ready: %v", n.process.Wait())
	}
	n.endpoint = "http://" + regexp.MustCompile(`127\S+`).FindString(banner)
	return n
}

func (n *loggingNode) open(token, method, path string) io.ReadCloser {
	n.t.Helper()
	request, err := http.NewRequest(method, n.endpoint+path, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	if strings.HasPrefix(path, "/v1/watch") {
		request.Header.Set("Accept", "text/event-stream")
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil || response.StatusCode >= 300 {
		n.t.Fatalf("%s %s: %v, %v", method, path, response, err)
	}
	n.t.Cleanup(func() { response.Body.Close() })
	return response.Body
}

// evict commits two writes, the second of which is audited.
func (n *loggingNode) evict() {
	n.t.Helper()
	n.open(n.token, "PUT", "/v1/leases/web-1")
	n.open(n.token, "DELETE", "/v1/leases/web-1?evict=true")
}

func (n *loggingNode) signal(s os.Signal) {
	n.t.Helper()
	if err := n.process.Process.Signal(s); err != nil {
		n.t.Fatal(err)
	}
}

func (n *loggingNode) stop() {
	n.t.Helper()
	n.signal(syscall.SIGTERM)
	if err := n.process.Wait(); err != nil {
		n.t.Errorf("the node did not stop gracefully: %v", err)
	}
}

// awaitDrops waits until a counter is above zero.
func (n *loggingNode) awaitDrops(counter string) {
	n.t.Helper()
	for range time.Tick(20 * time.Millisecond) {
		metrics, err := io.ReadAll(n.open(n.token, "GET", "/metrics"))
		if err == nil && regexp.MustCompile(`(?m)^`+counter+` [1-9]`).Match(metrics) {
			return
		}
	}
}

func newPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.Close()
		w.Close()
	})
	return r, w
}

func TestNodeServesAndStopsWithAFullStderr(t *testing.T) {
	t.Parallel()
	_, w := newPipe(t)
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	if err == nil {
		_, err = w.Write(make([]byte, size))
	}
	if err != nil {
		t.Fatal(err)
	}
	n := startLoggingNode(t, w, "--log-level", "debug")
	n.evict()
	n.stop()
}

func TestNodeSurvivesFailingLogsAndSIGHUP(t *testing.T) {
	t.Parallel()
	r, w := newPipe(t)
	r.Close()
	n := startLoggingNode(t, w, "--log-level", "info", "--audit-log", "/dev/full")
	n.signal(syscall.SIGHUP)
	n.evict()
	n.awaitDrops("rollcall_log_dropped_total")
	n.awaitDrops("rollcall_audit_dropped_total")
	n.stop()
}

func TestBlockedAuditLogDoesNotKeepARevokedWatchOpen(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "audit")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	n := startLoggingNode(t, nil, "--audit-log", fifo)
	reader, _ := rollcall.Run(t, 0, "token", "create", "--role", "reader", "--addr", command.WithHTTPS(n.endpoint), "--token-file", clitest.WriteFile(t, n.token))
	watch := n.open(strings.TrimSpace(reader), "GET", "/v1/watch")
	n.open(n.token, "DELETE", "/v1/tokens/"+strings.Split(reader, "_")[1])
	if events, err := io.ReadAll(watch); err != nil {
		t.Errorf("the watch did not end: %v after %s", err, events)
	}
	n.stop()
}

func TestAuditRecordsIgnoreTheLogLevel(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	n := startLoggingNode(t, &log, "--log-level", "error")
	n.evict()
	n.stop()
	if !regexp.MustCompile(`part=audit action=evict .*outcome=done`).MatchString(log.String()) {
		t.Errorf("the log lacks the eviction:\n%s", &log)
	}
}

func TestRunSurvivesAClosedStderr(t *testing.T) {
	t.Parallel()
	n := startLoggingNode(t, nil)
	r, w := newPipe(t)
	r.Close()
	run := exec.Command("rollcall", "run", "--addr", n.endpoint, "--id", "web-1", "--", "echo", "done")
	run.Stderr = w
	if out, err := run.Output(); err != nil || string(out) != "done\n" {
		t.Errorf("got %q, %v", out, err)
	}
	n.stop()
}

func TestMoreSessionsThanFilesGetAWarning(t *testing.T) {
	for sessions, want := range map[string]bool{"20000": false, "100000": true} {
		const script = "ulimit -n 500 && rollcall server --check-config --node-id n1 --data-dir data --max-sessions $0"
		if out, err := exec.Command("sh", "-c", script, sessions).CombinedOutput(); err != nil || strings.Contains(string(out), "raise ulimit") != want {
			t.Errorf("%s sessions: %v\n%s", sessions, err, out)
		}
	}
}

func TestSharesBeyondTheFileLimitGetAWarning(t *testing.T) {
	for sessions, want := range map[string]bool{"100": false, "1000": true} {
		const script = "ulimit -n 500 && rollcall server --check-config --node-id n1 --data-dir data --namespace-leases 50 --max-watches 100 --max-sessions $0"
		if out, err := exec.Command("sh", "-c", script, sessions).CombinedOutput(); err != nil || strings.Contains(string(out), "raise ulimit") != want {
			t.Errorf("%s sessions: %v\n%s", sessions, err, out)
		}
	}
}
