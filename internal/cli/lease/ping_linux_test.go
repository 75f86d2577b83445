package lease

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestLocalZone(t *testing.T) {
	const berlin, tokyo = "Europe/Berlin", "Asia/Tokyo"
	for _, c := range []struct{ cronTZ, tz, link, file, local, want string }{
		{cronTZ: tokyo, tz: berlin, local: berlin, want: tokyo},
		{tz: ":/usr/share/zoneinfo/" + tokyo, local: tokyo, want: tokyo},
		{tz: "CET-1CEST", local: "UTC"},
		{link: "usr/share/zoneinfo/posix/" + berlin, file: "Europe/Paris", local: berlin, want: berlin},
		{file: berlin + "\n", local: berlin, want: berlin},
		{file: "Etc/UTC", local: berlin},
		{local: "Europe/London"},
		{local: "UTC", want: "UTC"},
	} {
		t.Setenv("CRON_TZ", c.cronTZ)
		t.Setenv("TZ", c.tz)
		etc := t.TempDir()
		local, err := time.LoadLocation(c.local)
		if err := errors.Join(err, os.Symlink("../"+c.link, etc+"/localtime"), os.WriteFile(etc+"/timezone", []byte(c.file), 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := localZone(etc, time.Date(2026, 1, 15, 0, 0, 0, 0, local)); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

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
