package interop

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// patience bounds every wait. The tests report times and assert none.
const patience = time.Minute

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

var retry = testenv.Poller{Interval: 10 * time.Millisecond, MaxInterval: 200 * time.Millisecond}.Retry

// programDir is where the clients are built. It is kept, so that the next run links nothing.
func programDir(t testing.TB) string {
	t.Helper()
	dir, err := filepath.Abs("../../../dist/interop")
	check(t, err)
	check(t, os.MkdirAll(dir, 0o755))
	return dir
}

func findRollcall(t testing.TB) string {
	t.Helper()
	path, err := filepath.Abs(cmp.Or(os.Getenv("ROLLCALL_BIN"), "../../../bin/rollcall"))
	check(t, err)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: run make build, or set ROLLCALL_BIN", err)
	}
	return path
}

func runGo(t testing.TB, args ...string) {
	t.Helper()
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+programDir(t))
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}

// newCommand prepares a program to run in dir. It does not inherit the environment, which may
// name the developer's own rollcall, Consul or Vault.
func newCommand(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
	return cmd
}
