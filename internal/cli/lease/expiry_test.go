//go:build unix

package lease_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/lease"
)

// The holder's own clock does not foresee this expiry, so the watchdog's deadline does not help.
func TestExclusiveRunNeverContinuesUnderANewEpoch(t *testing.T) {
	server := rollcalltest.New(t)
	started := filepath.Join(t.TempDir(), "started")
	code := make(chan int, 1)
	go func() {
		code <- clitest.Of(lease.Commands).Exec([]string{
			"run", "--addr", server.URL, "--id", "job", "--ttl", "3s", "--exclusive", "--stop-when-lost",
			"--", "sh", "-c", `touch "$0"; sleep 20`, started,
		}, io.Discard, io.Discard)
	}()
	for _, err := os.Stat(started); err != nil && len(code) == 0; _, err = os.Stat(started) {
		time.Sleep(10 * time.Millisecond)
	}
	server.Expire("job")
	if got := <-code; got != 143 {
		t.Errorf("exit code %d, want that of SIGTERM", got)
	}
}
