//go:build linux

package ci_test

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// makeCommand returns a call of make that does not inherit the flags of a make that runs this test.
func makeCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	testenv.NeedPrograms(t, "make")
	cmd := exec.Command("make", append([]string{"--no-print-directory", "-C", checkout}, args...)...)
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	return cmd
}

func runMake(t *testing.T, args ...string) string {
	t.Helper()
	out, err := makeCommand(t, args...).Output()
	if err != nil {
		t.Fatalf("make %s: %v", args, err)
	}
	return string(out)
}

func TestHelpFitsOnAScreen(t *testing.T) {
	help := runMake(t, "help")
	if strings.Count(help, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(help) || !strings.Contains(help, "  help-all ") {
		t.Errorf("want 23 lines of 80 columns at most, and help-all among them:\n%s", help)
	}

	// A target without a description would share its line with the next one.
	if regexp.MustCompile(`(?m)^  \S+ +\S+  `).MatchString(help) {
		t.Errorf("want a description for each target:\n%s", help)
	}
}

// TestEveryDescribedTargetIsListedAndRuns looks for scripts in all folders, also deeper than the Makefile does.
func TestEveryDescribedTargetIsListedAndRuns(t *testing.T) {
	help := runMake(t, "help-all")
	described := regexp.MustCompile(`(?m)^# make ([a-z0-9-]+): `)
	found := make(map[string]string) // the file of each target

	for _, file := range append(listScripts(t), "Makefile") {
		text, err := os.ReadFile(filepath.Join(checkout, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range described.FindAllStringSubmatch(string(text), -1) {
			target := match[1]
			if other, twice := found[target]; twice {
				t.Errorf("%s and %s both describe %s", other, file, target)
			}
			found[target] = file

			if !regexp.MustCompile(`(?m)^  ` + target + ` .* ` + file + `$`).MatchString(help) {
				t.Errorf("make help-all does not list %s with %s", target, file)
			}
		}
	}

	if found["build"] != "Makefile" || found["test"] != "tests/test.sh" {
		t.Errorf("got the targets %v, want build and test among them", found)
	}
	maps.DeleteFunc(found, func(_, file string) bool { return file == "Makefile" })
	checkScripts(t, found)
}

// checkScripts fails unless make would run the script of each target, and can build its prerequisites.
func checkScripts(t *testing.T, scripts map[string]string) {
	t.Helper()
	commands := "\n" + runMake(t, append(slices.Sorted(maps.Keys(scripts)), "--dry-run")...)
	for _, name := range regexp.MustCompile(`There is no target ('.*')`).FindAllStringSubmatch(commands, -1) {
		t.Errorf("got the prerequisite %s, want a target of make", name[1])
	}

	for target, file := range scripts {
		if _, err := exec.LookPath(filepath.Join(checkout, file)); err != nil {
			t.Errorf("got %v, want an executable script", err)
		}
		if !strings.Contains(commands, "\n./"+file+"\n") {
			t.Errorf("make %s does not run %s", target, file)
		}
	}
}

func listScripts(t *testing.T) (scripts []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(checkout), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "dist", "node_modules"}, entry.Name()):
			return fs.SkipDir
		case strings.HasSuffix(name, ".sh"):
			scripts = append(scripts, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return scripts
}

func TestPrerequisitesAreBuiltOnceOrLeftOut(t *testing.T) {
	const build = "-o bin/rollcall "
	if got := runMake(t, "--dry-run", "test-closed", "test-alerts"); strings.Count(got, build) != 1 {
		t.Errorf("got\n%swant one build for both suites", got)
	}
	if got := runMake(t, "--dry-run", "--old-file=build", "test-closed"); strings.Contains(got, build) {
		t.Errorf("got\n%swant no build", got)
	}
}

func TestVariablesReachAScript(t *testing.T) {
	got := runMake(t, "--silent", "soak-limits", "GO=echo", "RUN=a$|b$")
	if want := "-run ^TestSoakWithinLimits$/a$|b$ "; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}

	got = runMake(t, "--silent", "e2e", "GO=echo", "E2EJOBS=7", "TESTFLAGS=-run 'A|B'")
	if want := "-parallel 7 -timeout 20m -run A|B "; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}

func TestUnknownTargetIsRefused(t *testing.T) {
	out, err := makeCommand(t, "tset").CombinedOutput()
	if want := "There is no target 'tset'. make help-all lists them."; err == nil || !strings.Contains(string(out), want) {
		t.Errorf("got %q and %v, want %q and a failure", out, err, want)
	}
}
