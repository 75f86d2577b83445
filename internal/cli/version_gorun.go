package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"
)

// goRunExecutable matches where go run keeps its program: in its work directory, or in the build cache.
var goRunExecutable = regexp.MustCompile(`/(go-build\d+/b\d+/exe|[0-9a-f]{64}-d)/[^/]+$`)

// goRunVersion returns the version of the clone from which go run has started this program, or "".
// go run records no commit. But it has just compiled the sources, so Git still describes them.
func goRunVersion() string {
	executable, err := os.Executable()
	_, source, _, _ := runtime.Caller(0) // relative with -trimpath
	if err != nil || !goRunExecutable.MatchString(filepath.ToSlash(executable)) || !filepath.IsAbs(source) {
		return ""
	}
	return describeClone(filepath.Join(filepath.Dir(source), "..", ".."))
}

// describeClone returns the version that make build would set in root, or "" unless root is a clone.
func describeClone(root string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	// The explicit directory keeps Git from describing an unrelated repository around the sources.
	cmd := exec.CommandContext(ctx, "git", "--git-dir=.git", "describe", "--tags", "--always", "--dirty")
	cmd.Dir = root
	version, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(version))
}
