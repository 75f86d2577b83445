package clientsdk

import (
	"os"
	"strings"
	"testing"
)

// Every Go block of docs/guides/sdk.md and docs/guides/locks.md is part of an example that compiles. Only the indentation
// may differ.
func TestDocumentedCodeCompiles(t *testing.T) {
	page := mustRead(t, "../docs/guides/sdk.md") + mustRead(t, "../docs/guides/locks.md")
	examples := flat(mustRead(t, "example_test.go") + mustRead(t, "lockexample_test.go") + mustRead(t, "presenceexample_test.go") + mustRead(t, "rollcalltest/example_test.go"))
	blocks := strings.Split(page, "```go\n")[1:]
	if len(blocks) < 5 {
		t.Fatalf("%d Go blocks", len(blocks))
	}
	for _, block := range blocks {
		code, _, _ := strings.Cut(block, "```")
		if !strings.Contains(examples, flat(code)) {
			t.Errorf("no example has\n%s", code)
		}
	}
}

func mustRead(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// flat returns the text without indentation and empty lines.
func flat(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}
