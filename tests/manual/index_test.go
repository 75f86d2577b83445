package manual_test

import (
	"path"
	"testing"
)

// TestIndexListsEveryPage checks the pages in the folders of docs. Decisions and examples have
// one entry each.
func TestIndexListsEveryPage(t *testing.T) {
	checkIndex(t, "docs/README.md", "docs/*/*.md")
}

func TestIndexListsEveryDecision(t *testing.T) {
	checkIndex(t, "docs/internals/decisions/README.md", "docs/internals/decisions/*.md")
}

// checkIndex reports each page that matches the pattern and has no link in the index.
// TestPagesNameOnlyWhatExists finds the links to missing pages.
func checkIndex(t *testing.T, index, pattern string) {
	t.Helper()
	pages := project(t).pages
	if pages[index] == nil {
		t.Fatalf("%s is missing", index)
	}

	listed := map[string]bool{index: true}
	for _, line := range pages[index].prose {
		for _, m := range link.FindAllStringSubmatch(line.text, -1) {
			listed[path.Join(path.Dir(index), m[1])] = true
		}
	}

	for name := range pages {
		if matched, _ := path.Match(pattern, name); matched && !listed[name] {
			t.Errorf("%s does not list %s", index, name)
		}
	}
}
