package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// The real go run starts a small program with this package's file, in a repository of its own.
func TestGoRunKnowsTheCommitOfItsClone(t *testing.T) {
	t.Parallel()
	testenv.NeedPrograms(t, "git", "go")
	source, err := os.ReadFile("version_gorun.go")
	if err != nil {
		t.Fatal(err)
	}
	clone := t.TempDir()
	for _, root := range []string{clone, filepath.Join(clone, "unpacked")} {
		dir := filepath.Join(root, "internal", "cli")
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		program := strings.Replace(string(source), "package cli", "package main", 1) + `func main() { print("version=", goRunVersion()) }`
		if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	run := func(args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = clone
		cmd.Env = append(cmd.Environ(), "GOFLAGS=", "GIT_CONFIG_GLOBAL="+os.DevNull) // without -trimpath and the user's hooks
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("git", "init")
	run("git", "add", ".")
	run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "first")
	commit := run("git", "rev-parse", "--short", "HEAD")

	for _, from := range []string{"the work directory", "the cache"} {
		if got := run("go", "run", "internal/cli/main.go"); got != "version="+commit {
			t.Errorf("go run, from %s: %s, want %s", from, got, commit)
		}
	}
	if got := run("go", "run", "unpacked/internal/cli/main.go"); got != "version=" {
		t.Errorf("go run inside an unrelated repository: %s, want none", got)
	}
	run("go", "build", "-o", "installed", "internal/cli/main.go")
	if got := run(filepath.Join(clone, "installed")); got != "version=" {
		t.Errorf("a program that may be older than its sources: %s, want none", got)
	}
}
