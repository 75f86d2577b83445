package lease

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// TestRunWaitEndsBeforeTheFirstAnswer: a node that accepts connections but
// does not answer causes no error that could be reported.
func TestRunWaitEndsBeforeTheFirstAnswer(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = mute.Close() })
	t.Setenv("ROLLCALL_ADDR", mute.Addr().String())
	_, errOut := rollcall.Run(t, exit.Failed, "run", "--wait", "50ms", "--", "true")
	if !strings.Contains(errOut, "rollcall: not registered within 50ms: the first attempt has no response yet\n") {
		t.Errorf("stderr %q", errOut)
	}
}

// TestRunSignalBeforeTheCommandStarts: a signal that arrives before the
// command runs cannot be passed on to it, so the command must not start.
func TestRunSignalBeforeTheCommandStarts(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	started := filepath.Join(t.TempDir(), "started")
	result, err := superviseChild(ctx, exec.Command("touch", started), nil, nil)
	if err == nil || !strings.Contains(err.Error(), "interrupted before the command was started") {
		t.Errorf("exit code %d, %v", result.Code, err)
	}
	if _, err := os.Stat(started); err == nil {
		t.Error("it was started")
	}
}

// stuckPipe is a pipe that nobody reads.
type stuckPipe struct{}

func (stuckPipe) Write([]byte) (int, error) { select {} }

// TestRunStartsTheCommandThoughNobodyReadsItsLog: standard error may be a pipe that is full.
func TestRunStartsTheCommandThoughNobodyReadsItsLog(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"PUT /v1/leases/x": `{"ns":"default","id":"x","epoch":5,"ttl_ms":10000,"expires_in_ms":10000,"heartbeat_every_ms":3333}`,
	})
	started := filepath.Join(t.TempDir(), "started")
	if code := rollcall.Exec([]string{"run", "--id", "x", "--", "touch", started}, io.Discard, stuckPipe{}); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if _, err := os.Stat(started); err != nil {
		t.Error(err)
	}
}
