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

// These are the releases that a test needs for their rules level.
const (
	firstRelease  = "459531a"
	fourthRelease = "21cc0280"
	fifthRelease  = "51a477d8"
)

// releases returns the commits of ROLLCALL_UPGRADE_FROM, or else the releases that the Makefile lists:
// in the short form, the first and the last. Every later build must open their data directories,
// and work beside their nodes.
func releases(t *testing.T) []string {
	t.Helper()
	if from := strings.Fields(os.Getenv("ROLLCALL_UPGRADE_FROM")); len(from) > 0 {
		return from
	}

	list, err := run(repository, "make", "--silent", "--no-print-directory", "print-RELEASES")
	if err != nil || !strings.HasPrefix(list, firstRelease) {
		t.Fatalf("the Makefile lists the releases %q: %v", list, err)
	}
	all := strings.Fields(list)
	return testenv.Length([]string{all[0], all[len(all)-1]}, all)
}

// oldBuild builds a commit or tag from the history of this tree. It returns the binary and
// the version that it reports.
func oldBuild(t *testing.T, from string) (binary, version string) {
	t.Helper()
	version = oldCommit(t, from)[:8]
	if strings.HasPrefix(version, from) {
		version = from // as make old-releases names it
	}
	target := "dist/rollcall-" + version + "/rollcall"
	mustRun(t, repository, "make", target)
	binary, err := filepath.Abs(filepath.Join(repository, target))
	if err != nil {
		t.Fatal(err)
	}
	return binary, version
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
