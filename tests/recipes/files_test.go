//go:build deploy && linux

package recipes_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var fenced = regexp.MustCompile("(?s)```(\\w*)\n(.*?)\n```")

// readBlock returns the first block of a page that has a language and contains all the texts.
// A text that begins with a newline also matches the start of a block.
func readBlock(t *testing.T, page, language string, texts ...string) string {
	t.Helper()
	for _, block := range fenced.FindAllStringSubmatch(readFile(t, page), -1) {
		if block[1] == language && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains("\n"+block[2], text) }) {
			return block[2] + "\n"
		}
	}
	t.Fatalf("%s has no %s block with %q", page, language, texts)
	return ""
}

// readFile returns a file of the checkout, after replacing pairs of old and new text.
func readFile(t *testing.T, path string, pairs ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(checkout, path))
	check(t, err)

	text := string(content)
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("%s does not contain %q", path, pair[0])
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return text
}

// readApp returns a file of testdata.
func readApp(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("testdata", name))
	check(t, err)
	return string(content)
}

func writeFile(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	check(t, os.WriteFile(path, []byte(text), 0o755))
	return path
}

// buildGo compiles a package of the working tree.
func buildGo(t *testing.T, program, source string) {
	t.Helper()
	if out, err := exec.Command("go", "build", "-ldflags=-s", "-o", program, source).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
