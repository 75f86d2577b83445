package interop

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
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

// publishedAtOnce is the number of published tests that run side by side. The harness spends the
// first 2 s of each waiting.
const publishedAtOnce = 10

// published is one run of a test that published.txt names.
type published struct {
	name   string // begins with "watch." for a test of that package
	target string // "agent" or "shared"
	reason string // why it fails, or empty
}

func readPublished(t *testing.T) (runs []published) {
	for line := range strings.Lines(readFile(t, "published.txt")) {
		head, reason, _ := strings.Cut(strings.TrimSpace(line), ": ")
		name, only, _ := strings.Cut(head, " ")
		if name == "" || strings.HasPrefix(name, "#") {
			continue
		}
		for _, target := range []string{"agent", "shared"} {
			run := published{name: name, target: target}
			if only == "" || only == "("+target+")" {
				run.reason = reason
			}
			runs = append(runs, run)
		}
	}
	return runs
}

// TestPublished runs each test that published.txt names through an agent and on the shared node,
// each time with a cluster of its own. Each runs in its own process, because a test that panics
// would end the others.
func TestPublished(t *testing.T) {
	t.Parallel()
	dir := programDir(t)
	runGo(t, "test", "-vet=off", "-c", "-o", dir, "github.com/hashicorp/consul/api", "github.com/hashicorp/consul/api/watch")
	runGo(t, "build", "-o", dir, "./consul")
	isolated := ownLoopback(t)

	var all sync.WaitGroup
	slots := make(chan struct{}, publishedAtOnce)
	for _, p := range readPublished(t) {
		slots <- struct{}{}
		all.Go(func() {
			t.Run(p.target+"/"+p.name, func(t *testing.T) { p.run(t, dir, isolated) })
			<-slots
		})
	}
	all.Wait()
}

func (p published) run(t *testing.T, dir string, isolated []string) {
	if p.target == "agent" && isolated == nil {
		testenv.Missing(t, "a network namespace, because an agent probes the addresses that a test registers")
	}
	program, name := "api.test", p.name
	if rest, ok := strings.CutPrefix(name, "watch."); ok {
		program, name = "watch.test", rest
	}
	var output []byte
	var err error
	says := func(text string) bool { return strings.Contains(string(output), text) }
	retry(t, patience, func() error {
		words := append(slices.Clone(isolated), filepath.Join(dir, program), "-test.v", "-test.timeout=3m", "-test.run=^"+name+"$")
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Env = []string{
			"PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(),
			"ROLLCALL_BIN=" + findRollcall(t), fmt.Sprint("THROUGH_AGENT=", p.target == "agent"),
		}
		if output, err = cmd.CombinedOutput(); says(noPorts) {
			return errors.New(noPorts)
		}
		return nil
	})
	switch passed := err == nil && says("--- PASS: "+name+" "); {
	case says("--- SKIP"), says("Failed to start server"), says("api unavailable"), !passed && !says("--- FAIL: "+name+" "):
		t.Errorf("the test was skipped, is missing or could not run (%v):\n%s", err, output)
	case passed && p.reason != "":
		t.Error("the test passes: remove its reason from published.txt")
	case !passed && p.reason == "":
		t.Errorf("the test fails:\n%s", output)
	case !passed:
		t.Log("fails as listed:", p.reason)
	}
}
