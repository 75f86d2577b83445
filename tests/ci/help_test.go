//go:build linux

package ci_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func runMake(t *testing.T, target string) string {
	t.Helper()
	testenv.NeedPrograms(t, "make")
	out, err := exec.Command("make", "--no-print-directory", "-C", checkout, target).Output()
	if err != nil {
		t.Fatalf("make %s: %v", target, err)
	}
	return string(out)
}

func TestHelpFitsOnAScreen(t *testing.T) {
	help := runMake(t, "help")
	if strings.Count(help, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(help) || !strings.Contains(help, "  help-all ") {
		t.Errorf("want 23 lines of 80 columns at most, and help-all among them:\n%s", help)
	}
}

func TestHelpAllListsEveryDescribedTarget(t *testing.T) {
	makefile, err := os.ReadFile(filepath.Join(checkout, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	targets := regexp.MustCompile(`(?m)^([a-z0-9-]+):.* ## `).FindAllStringSubmatch(string(makefile), -1)
	if len(targets) == 0 {
		t.Fatal("the Makefile describes no target")
	}

	help := runMake(t, "help-all")
	for _, target := range targets {
		if !strings.Contains(help, "\n  "+target[1]+" ") {
			t.Errorf("%s is missing", target[1])
		}
	}
}
