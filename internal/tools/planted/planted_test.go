package planted

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// toyTest is a checker that finds a wrong sum.
const toyTest = `package toy

import (
	"flag"
	"testing"
)

var _ = flag.Bool("planted", false, "")

func TestFindsPlantedBug(t *testing.T) {
	sum := 1 + 1
	if sum == 2 {
		t.Fatal("the sum is right")
	}
	t.Log("caught:", sum)
}
`

// toyModule returns the root of a module with toyTest.
func toyModule(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{"go.mod": "module toy\n", "toy_test.go": toyTest} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestMismatchSaysWhatToDo(t *testing.T) {
	dir := toyModule(t)
	for cause, e := range map[string]edit{
		`"2 + 2" 0 times`: remove("toy_test.go", "2 + 2"),
		`"1" 2 times`:     remove("toy_test.go", "1"),
		"moved.go":        remove("moved.go", "1 + 1"),
	} {
		_, err := bug("Toy", "the sum is wrong", e).patch(dir)
		for _, want := range []string{cause, "so that the sum is wrong", "make planted BUG=Toy"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	}
}

func TestOnlyAFindingCounts(t *testing.T) {
	dir := toyModule(t)
	wrongSum := replace("toy_test.go", "1 + 1", "1 + 2")
	for _, test := range []struct {
		name  string
		edits []edit
		want  string
	}{
		{"finding", []edit{wrongSum}, "caught: 3"},
		{"harmless patch", []edit{replace("toy_test.go", "1 + 1", "2")}, ""},
		{"compile error", []edit{remove("toy_test.go", "1 + 1")}, ""},
		{"panic", []edit{wrongSum, after("toy_test.go", `t.Log("caught:", sum)`, "panic(sum)")}, ""},
		{"skipped test", []edit{wrongSum, before("toy_test.go", "sum := ", "t.Skip()")}, ""},
	} {
		got, err := search(t, dir, ".", bug("Toy", "the sum is wrong", test.edits...))
		if got != test.want || (err == nil) != (test.want != "") {
			t.Errorf("%s: got %q and error %v, want %q", test.name, got, err, test.want)
		}
	}
}

func TestChoiceOfBugs(t *testing.T) {
	all := allBugs()
	for choice, want := range map[string]int{"": 0, "NoMargin": 1, "few": len(few), "all": len(all)} {
		t.Setenv(choiceVariable, choice)
		got := 0
		for _, b := range all {
			if b.IsChosen() {
				got++
			}
		}
		if got != want {
			t.Errorf("%q: got %d bugs, want %d", choice, got, want)
		}
	}
}

func TestNamesAreUnique(t *testing.T) {
	all := allBugs()
	for _, b := range slices.Concat(registryBugs, modelBugs, nodeBugs) {
		if !slices.Equal(b.edits, all[b.Name].edits) {
			t.Errorf("two bugs are named %s", b.Name)
		}
	}
}
