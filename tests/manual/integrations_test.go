package manual_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const snippetDir = "deploy/integrations/"

var (
	// codeBlock matches the paragraph's last line before a block, the language and the content.
	codeBlock   = regexp.MustCompile("([^\n]*)\n+```(\\w*)\n((?s:.*?))```\n")
	snippetLink = regexp.MustCompile(`\(` + regexp.QuoteMeta("../../"+snippetDir) + `([^)]+)\):$`)
)

// TestIntegrationSnippetsEqualTheirFiles keeps the page equal to the files with which real
// clients are tested. Only shell commands may stand on the page without a file, and
// every file is printed or linked.
func TestIntegrationSnippetsEqualTheirFiles(t *testing.T) {
	page := readText(t, "docs/guides/integrations.md")
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		link, language, text := snippetLink.FindStringSubmatch(block[1]), block[2], block[3]
		if link == nil {
			if language != "sh" {
				t.Errorf("put a link to its file in %s and a colon before this snippet:\n%s", snippetDir, text)
			}
			continue
		}
		if want := readText(t, snippetDir+link[1]); strings.TrimSuffix(text, "\n") != strings.TrimSuffix(want, "\n") {
			t.Errorf("the page shows\n%s\nbut %s is\n%s", text, link[1], want)
		}
	}
	files, err := os.ReadDir(filepath.Join(checkout, snippetDir))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if !strings.Contains(page, snippetDir+file.Name()+")") {
			t.Errorf("integrations.md does not link to %s", file.Name())
		}
	}
}
