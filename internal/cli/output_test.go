package cli

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// TestCommandsFailWhenOutputFails: exit codes 0 and 3 would be wrong if the
// answer was not printed.
func TestCommandsFailWhenOutputFails(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/alive":                     `{"revision":7,"count":0,"alive":[]}`,
		"GET /v1/services":                  `{"services":[]}`,
		"GET /v1/leases/web-1":              `{"id":"web-1","state":"alive"}`,
		"GET /v1/leases/web-1/history":      `{"events":[]}`,
		"GET /v1/mailboxes/web-1":           `{"id":"web-1","pending":2}`,
		"GET /readyz":                       `{}`,
		"POST /v1/mailboxes/web-1/messages": `{"id":"x","offset":7,"state":"pending","revision":9}`,
	})
	for _, line := range []string{
		"version", "version -o json", "alive -o json", "services", "services -o json", "why web-1", "why web-1 -o json",
		"history web-1", "mailbox web-1", "mailbox web-1 -o json", "send web-1 1", "send web-1 1 -o json", "healthcheck", "--help",
	} {
		var errOut bytes.Buffer
		if code := rollcall.Exec(strings.Fields(line), clitest.FullDisk, &errOut); code != exit.Failed {
			t.Errorf("%s: exit code %d, want 1", line, code)
		}
		if !strings.Contains(errOut.String(), "rollcall: print: write /dev/stdout: no space left") {
			t.Errorf("%s: stderr %q", line, errOut.String())
		}
	}
}

func TestVersionIsSilentOnAClosedPipe(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	read.Close()
	defer write.Close()
	var errOut bytes.Buffer
	if code := rollcall.Exec([]string{"version"}, write, &errOut); code != exit.Failed || errOut.Len() > 0 {
		t.Errorf("exit code %d, stderr %q", code, errOut.String())
	}
}

func TestRunPrintsTheLinkedVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		var out strings.Builder
		if code := Run("v1.2.3", []string{arg}, &out, io.Discard); code != exit.Done || !strings.Contains(out.String(), " v1.2.3 (") {
			t.Errorf("%s: exit code %d, stdout %q", arg, code, out.String())
		}
	}
}
