package manual_test

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// mappedFile matches a name such as state.go, or a pattern such as browse_*.go.
var mappedFile = regexp.MustCompile(`[\w*]+\.go\b`)

// TestRegistryMapNamesEveryFile compares the map in the package comment with the package's files.
func TestRegistryMapNamesEveryFile(t *testing.T) {
	const doc = "registry/doc.go"
	var sources []string
	for name := range project(t).paths {
		if path.Dir(name) == "registry" && path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") {
			sources = append(sources, name)
		}
	}

	named := map[string]bool{doc: true}
	for _, pattern := range mappedFile.FindAllString(readText(t, doc), -1) {
		exists := false
		for _, name := range sources {
			if matched, _ := path.Match(pattern, path.Base(name)); matched {
				named[name] = true
				exists = true
			}
		}
		if !exists {
			t.Errorf("%s names %s, which does not exist", doc, pattern)
		}
	}

	for _, name := range sources {
		if !named[name] {
			t.Errorf("%s does not name %s; add it under its topic", doc, path.Base(name))
		}
	}
}
