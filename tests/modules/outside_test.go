//go:build deploy && linux

package modules_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// outside is a machine without a checkout. Its git fetches the project from a temporary
// repository, and its go has never seen the project.
type outside struct {
	t      *testing.T
	repo   string   // stands in for the repository on GitHub; has a work tree
	bin    string   // GOBIN
	env    []string // of every command
	mounts []string // pairs of an empty directory and the part of the module cache that it covers
}

// newOutside publishes the checkout, with its uncommitted changes as the last commit.
func newOutside(t *testing.T) *outside {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	o := &outside{t: t, repo: t.TempDir(), bin: t.TempDir()}
	o.env = []string{
		"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=3",
		"GIT_CONFIG_KEY_0=url.file://" + o.repo + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module,
		"GIT_CONFIG_KEY_1=user.name", "GIT_CONFIG_VALUE_1=test",
		"GIT_CONFIG_KEY_2=user.email", "GIT_CONFIG_VALUE_2=test@example.com",
	}
	o.git("clone", "--quiet", root, ".")
	o.git("--work-tree", root, "add", "--all")
	o.git("commit", "--allow-empty", "--message", "work tree")
	o.git("reset", "--hard")

	cache := o.run(root, "go", "env", "GOMODCACHE")
	o.env = append(o.env, "GOBIN="+o.bin, "GOPRIVATE="+owner, "GOSUMDB=off", "GOWORK=off", "CGO_ENABLED=0",
		"GOPROXY=file://"+cache+"/cache/download,"+o.run(root, "go", "env", "GOPROXY"))
	for _, part := range []string{owner, "cache/download/" + owner, "cache/vcs"} {
		covered := filepath.Join(cache, part)
		if err := os.MkdirAll(covered, 0o777); err != nil {
			t.Fatal(err)
		}
		o.mounts = append(o.mounts, t.TempDir(), covered)
	}
	return o
}

func (o *outside) run(dir, name string, args ...string) string {
	o.t.Helper()
	cmd := localcluster.Command(name, args...)
	cmd.Dir, cmd.Env = dir, append(cmd.Env, o.env...)
	return clustertest.Output(o.t, cmd)
}

func (o *outside) git(args ...string) string {
	o.t.Helper()
	return o.run(o.repo, "git", args...)
}

// runGo runs go in a mount namespace that keeps the project's versions, some of them made up,
// out of the user's module cache. A second cache would do that too, but the paths of the
// dependencies would change, and go would compile them all again.
func (o *outside) runGo(dir string, args ...string) string {
	o.t.Helper()
	const script = `while [ "$1" != go ]; do mount --bind "$1" "$2" || exit; shift 2; done; exec "$@"`
	unshare := []string{"--mount", "sh", "-c", script, "sh"}
	if os.Geteuid() != 0 {
		unshare = append([]string{"--map-root-user"}, unshare...)
	}
	// -modcacherw lets the test delete its directories.
	goArgs := append([]string{"go", args[0], "-modcacherw"}, args[1:]...)
	return o.run(dir, "unshare", append(append(unshare, o.mounts...), goArgs...)...)
}
