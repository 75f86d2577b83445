package probe

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func shell(script string) *catalog.Probe { return &catalog.Probe{Args: []string{"sh", "-c", script}} }

func TestTheExitCodeOfACommandIsItsStatus(t *testing.T) {
	t.Setenv("ROLLCALL_TOKEN", "secret")
	t.Setenv("PGHOST", "db")
	for p, want := range map[*catalog.Probe]Result{
		shell("echo out; echo err >&2"):               {catalog.Passing, "out\nerr\n"},
		shell("echo slow; exit 1"):                    {catalog.Warning, "slow\n"},
		shell("exit 2"):                               {catalog.Critical, "exit status 2"},
		shell("kill -9 $$"):                           {catalog.Critical, "signal: killed"},
		shell("cat; echo $ROLLCALL_TOKEN$PGHOST"):     {catalog.Passing, "db\n"},
		shell(`printf 'a\377b'`):                      {catalog.Passing, "ab"},
		{Args: []string{"echo", "$PGHOST; *"}}:        {catalog.Passing, "$PGHOST; *\n"},
		{Args: []string{"/no/such", "secret"}}:        {catalog.Critical, "Cannot start the command: no such file or directory (/no/such)"},
		{Args: []string{"no-such-program"}}:           {catalog.Critical, "Cannot start the command: executable file not found in $PATH (no-such-program)"},
		{Args: []string{"redis-cli -a secret ping"}}:  {catalog.Critical, "Cannot start the command: executable file not found in $PATH (" + ArgsHint + ")"},
		{Args: []string{"/no/redis-cli -a secret"}}:   {catalog.Critical, "Cannot start the command: no such file or directory (" + ArgsHint + ")"},
		{Args: []string{"PGPASSWORD=secret", "psql"}}: {catalog.Critical, "Cannot start the command: executable file not found in $PATH (" + ArgsHint + ")"},
		{Args: []string{"sh", "-c", `echo "$0"; exit 127`, "a -p secret"}, OutputMaxSize: 9}: {catalog.Critical, "(hidden)\n"},
		{Args: []string{"echo", "123456"}, OutputMaxSize: 3}:                                 {catalog.Passing, "56\n"},
	} {
		if got := new(Commands).Run(t.Context(), p, 0); got != want {
			t.Errorf("%q: got %q, want %q", p.Args, got, want)
		}
	}
}

func TestOnlyTheEndOfAFloodIsKept(t *testing.T) {
	got := new(Commands).Run(t.Context(), shell("head -c 9999999 /dev/zero; head -c 9999999 /dev/zero >&2; echo end"), 0)
	if got.Status != catalog.Passing || len(got.Output) > catalog.MaxOutput || !strings.HasSuffix(got.Output, "end\n") {
		t.Errorf("got %s with %d bytes", got.Status, len(got.Output))
	}
}

// As a subreaper the test inherits orphans, as PID 1 does. A zombie would still take the signal 0.
func TestNoProcessOfACommandOutlivesIt(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		testenv.Missing(t, "to be a subreaper: %v", err)
	}
	defer func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) }()
	for name, c := range map[string]struct {
		then    string
		timeout time.Duration
		status  string
	}{
		"exit":    {"exit 1", time.Hour, catalog.Warning},
		"timeout": {"wait", 2 * time.Second, catalog.Critical},
		"stop":    {"wait", time.Hour, catalog.Critical},
	} {
		file := filepath.Join(t.TempDir(), "pid")
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan Result, 1)
		go func() {
			results <- new(Commands).Run(ctx, shell("trap '' TERM; sleep 600 & echo $! >"+file+"; "+c.then), c.timeout)
		}()
		var child int
		testenv.Retry(t, time.Minute, func() (err error) {
			text, _ := os.ReadFile(file)
			child, err = strconv.Atoi(strings.TrimSpace(string(text)))
			return err
		})
		if name == "stop" {
			cancel()
		}
		if got := <-results; got.Status != c.status || name == "timeout" && !strings.Contains(got.Output, "timed out") {
			t.Errorf("%s: got %q", name, got)
		}
		testenv.Eventually(t, time.Minute, "the child is gone after the "+name, func() bool { return syscall.Kill(child, 0) == syscall.ESRCH })
		cancel()
	}
}
