package interop

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// noPorts is the panic of the harness, before it starts a node, when other processes hold the
// blocks of ports that it tried. A machine has about 15 blocks. No other failure is tried again.
const noPorts = "freeport: cannot allocate port block"

// ownLoopback returns a command prefix that creates a network namespace, or nil if this system
// does not allow that. Consul's test harness binds any port from 10,000 up, including those that
// other tests have reserved.
func ownLoopback(t *testing.T) []string {
	t.Helper()
	words := []string{"unshare", "--net", "--map-root-user", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	if output, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		t.Logf("no network namespace, so run no other tests meanwhile: %v: %s", err, output)
		return nil
	}
	return words
}

// TestPublished runs each test that published.txt names against a node of its own. Each runs in
// its own process, because a test that panics would end the others.
func TestPublished(t *testing.T) {
	dir := programDir(t)
	tests := filepath.Join(dir, "api.test")
	runGo(t, "test", "-vet=off", "-c", "-o", tests, "github.com/hashicorp/consul/api")
	runGo(t, "build", "-o", dir, "./consul")
	rollcall := findRollcall(t)
	isolated := ownLoopback(t)

	for line := range strings.Lines(readFile(t, "published.txt")) {
		name, reason, _ := strings.Cut(strings.TrimSpace(line), ": ")
		if name == "" || strings.HasPrefix(name, "#") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var output []byte
			var err error
			says := func(text string) bool { return strings.Contains(string(output), text) }
			waitFor(t, func() error {
				words := append(slices.Clone(isolated), tests, "-test.v", "-test.timeout=3m", "-test.run=^"+name+"$")
				cmd := exec.Command(words[0], words[1:]...)
				cmd.Env = []string{"PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH"), "ROLLCALL_BIN=" + rollcall, "TMPDIR=" + t.TempDir()}
				if output, err = cmd.CombinedOutput(); says(noPorts) {
					return errors.New(noPorts)
				}
				return nil
			})
			switch passed := err == nil && says("--- PASS: "+name+" "); {
			case says("--- SKIP"), says("Failed to start server"), !passed && !says("--- FAIL: "+name+" "):
				t.Errorf("the test was skipped, is missing or could not run (%v):\n%s", err, output)
			case passed && reason != "":
				t.Error("the test passes: remove its reason from published.txt")
			case !passed && reason == "":
				t.Errorf("the test fails:\n%s", output)
			case !passed:
				t.Log("fails as listed:", reason)
			}
		})
	}
}
