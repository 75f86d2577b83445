package cli

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// The script leaves an orphan, and waits until that is gone. A zombie could still be signaled.
func TestRunReapsOrphansAsPID1(t *testing.T) {
	t.Parallel()
	const script = `[ $PPID = 1 ] || exit 1; orphan=$(sleep 0.1 >/dev/null & echo $!)
		for i in $(seq 300); do kill -0 $orphan 2>/dev/null || exit 7; sleep 0.1; done; exit 2`
	cmd := exec.Command("rollcall", "run", "--addr", rollcalltest.New(t).URL, "--", "sh", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	out, err := cmd.CombinedOutput()
	if errors.Is(err, os.ErrPermission) {
		testenv.Missing(t, "the privilege to create a PID namespace: %v", err)
	}
	if cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("want the script's exit code 7: %v\n%s", err, out)
	}
}
