package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestTheBoxesOfTheDiagramAreFolders(t *testing.T) {
	boxes := regexp.MustCompile(`│ ([a-z/]+) │`).FindAllStringSubmatch(strings.Split(readText(t, "internals/architecture.md"), "```")[1], -1)
	if len(boxes) < 10 {
		t.Fatalf("found only %d boxes", len(boxes))
	}
	for _, box := range boxes {
		if info, err := os.Stat(filepath.Join("..", box[1])); err != nil || !info.IsDir() {
			t.Errorf("the box %s is no folder", box[1])
		}
	}
}
