//go:build e2e

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// A release is a commit from the history of this tree, which the Makefile builds.
type release struct {
	version string // the abbreviated commit, which its program reports
	binary  string // of rollcall
}

// lastRelease builds RELEASED of tests/settings.sh, or else the commit or tag in ROLLCALL_UPGRADE_FROM.
func lastRelease(t *testing.T) release {
	t.Helper()
	from := os.Getenv("ROLLCALL_UPGRADE_FROM")
	if from == "" {
		var err error
		from, err = run(repository, "make", "--silent", "--no-print-directory", "print-RELEASED")
		if err != nil {
			t.Fatalf("read the last release from make: %v", err)
		}
	}

	r := release{version: oldCommit(t, from)[:8]}
	r.binary = r.build(t, "rollcall")
	return r
}

// build returns the path of a program that has the code of the release.
func (r release) build(t *testing.T, program string) string {
	t.Helper()
	target := "dist/rollcall-" + r.version + "/" + program
	mustRun(t, repository, "make", target)
	path, err := filepath.Abs(filepath.Join(repository, target))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// commandWith runs a client command with another build of rollcall.
func (c cluster) commandWith(binary string, args ...string) (out string, code int) {
	cmd := c.clientCommand(args...)
	cmd.Path = binary
	return outputOf(cmd)
}

// repository is the root of the working tree, from here.
const repository = "../.."

// oldCommit returns the full hash of a commit or tag. If git does not have it, the test
// fails in CI and where ROLLCALL_UPGRADE_FROM asked for it, and is skipped otherwise.
func oldCommit(t *testing.T, from string) string {
	t.Helper()
	commit, err := run(repository, "git", "rev-parse", "--verify", "--quiet", from+"^{commit}")
	if err == nil {
		t.Logf("upgraded from %s (%s)", from, commit)
		return commit
	}
	what := fmt.Sprintf("a git clone with the commit %s to upgrade from (%v)", from, err)
	if shallow, _ := run(repository, "git", "rev-parse", "--is-shallow-repository"); shallow == "true" {
		what = fmt.Sprintf("the commit %s to upgrade from, but this clone is shallow; run: git fetch --unshallow", from)
	}
	if os.Getenv("ROLLCALL_UPGRADE_FROM") != "" {
		t.Fatalf("needs %s", what)
	}
	testenv.Missing(t, "%s", what)
	return ""
}

// run runs a program in a directory and returns what it says, trimmed.
func run(dir, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}

func mustRun(t *testing.T, dir, program string, args ...string) {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
}
