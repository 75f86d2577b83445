package lease

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestOnceNamesTheWinnerOnATerminal(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusPreconditionFailed)
		_, _ = io.WriteString(w, `{"status":412,"code":"id_taken","detail":"db1 ran it"}`)
	}))
	defer node.Close()
	master, terminal := clitest.OpenTerminal(t)
	code := rollcall.Exec([]string{"ping", "job", "--once", "--addr", node.URL, "--", "false"}, io.Discard, terminal)
	_, _ = terminal.WriteString("\n")
	if got, _ := bufio.NewReader(master).ReadString('\r'); code != 0 || got != "rollcall: db1 ran it; leave out --once to run it anyway\r" {
		t.Errorf("exit code %d, stderr %q", code, got)
	}
}

func TestARetryAfterASuccessIsSilentInAPipe(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusPreconditionFailed)
		_, _ = io.WriteString(w, `{"status":412,"code":"id_taken","detail":"db1 ran it","result":"ok","retry":true}`)
	}))
	defer node.Close()

	args := []string{"ping", "job", "--once", "--addr", node.URL, "--", "false"}
	if _, said := rollcall.Run(t, 0, args...); said != "" {
		t.Errorf("in a pipe: %q", said)
	}
	if _, said := rollcall.RunOnTerminal(t, 0, args...); said != "rollcall: db1 ran it, and has succeeded; leave out --once to run it again\n" {
		t.Errorf("on a terminal: %q", said)
	}
}
