package manual_test

import (
	"path"
	"strings"
	"testing"
)

const indexPage = "docs/README.md"

// TestIndexListsEveryPage checks the pages in the folders of docs. Those beside the index only
// forward released links, and decisions and examples have one entry each.
func TestIndexListsEveryPage(t *testing.T) {
	pages := project(t).pages
	listed := make(map[string]bool)
	for _, line := range pages[indexPage].prose {
		for _, m := range link.FindAllStringSubmatch(line.text, -1) {
			listed[path.Join("docs", m[1])] = true
		}
	}

	for name := range pages {
		if inFolder, _ := path.Match("docs/*/*.md", name); inFolder && !listed[name] {
			t.Errorf("%s does not list %s", indexPage, strings.TrimPrefix(name, "docs/"))
		}
	}
}
