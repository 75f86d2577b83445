package planted

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"
)

const root = "../../.."

// checkers lists the bugs that each package must find, with its test TestFindsPlantedBug.
var checkers = []struct {
	name, pkg string
	bugs      []Bug
}{
	{"simulator", "./registry/sim", slices.Concat(registryBugs, modelBugs)},
	{"histories", "./internal/node", nodeBugs},
}

// allBugs returns every bug by its name.
func allBugs() map[string]Bug {
	all := make(map[string]Bug)
	for _, b := range slices.Concat(registryBugs, modelBugs, nodeBugs, []Bug{LateContext, LateWatchdog}) {
		all[b.Name] = b
	}
	return all
}

func TestEveryPatchApplies(t *testing.T) {
	for _, b := range allBugs() {
		if _, err := b.patch(root); err != nil {
			t.Error(err)
		}
	}
}

// TestPlantedBugsAreCaught shows that the checkers can fail. Without it, a run that finds nothing would prove little.
func TestPlantedBugsAreCaught(t *testing.T) {
	choice := os.Getenv(choiceVariable)
	if choice == "" {
		t.Skip("make planted runs this test")
	}
	if _, known := allBugs()[choice]; !known && choice != "all" && choice != "few" {
		t.Fatalf("no planted bug is named %q", choice)
	}

	for _, checker := range checkers {
		for _, b := range checker.bugs {
			if !b.IsChosen() {
				continue
			}
			t.Run(checker.name+"/"+b.Name, func(t *testing.T) {
				t.Parallel()
				finding, err := search(t, root, checker.pkg, b)
				if err != nil {
					t.Fatalf("%s: %v", b.Breaks, err)
				}
				t.Log(finding)
			})
		}
	}
}

var findingPattern = regexp.MustCompile(`caught: .*`)

// search runs TestFindsPlantedBug of a package on the patched module, and returns its finding. That test
// passes if it finds a violation. So a compile error, a panic or a timeout never counts as one.
func search(t *testing.T, root, pkg string, b Bug) (finding string, err error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "test", "-overlay", b.Overlay(t, root), "-vet=off", "-count=1", "-v",
		"-run", "^TestFindsPlantedBug$", pkg, "-args", "-planted")
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}

	if finding = string(findingPattern.Find(out)); finding == "" {
		return "", errors.New("the test reports no finding\n" + string(out))
	}
	return finding, nil
}
