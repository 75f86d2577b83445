// Package planted holds deliberate bugs as patches, which show that the checkers of the tests can fail.
// The go command applies a patch with -overlay, so the source has no hook for it and is never changed.
//
//	make planted               every bug
//	make planted SHORT=1       the few that CI plants
//	make planted BUG=NoMargin  one bug
//
// Each bug costs a compilation. So an ordinary test run only checks that every patch still applies.
package planted

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Bug is a patch that breaks one promise.
type Bug struct {
	Name   string
	Breaks string // what goes wrong, in one line
	edits  []edit
}

// edit replaces text that occurs exactly once in a file. The path is relative to the module's root.
type edit struct {
	file, old, new string
}

func bug(name, breaks string, edits ...edit) Bug {
	return Bug{Name: name, Breaks: breaks, edits: edits}
}

func replace(file, old, new string) edit { return edit{file, old, new} }

func remove(file, old string) edit { return edit{file, old, ""} }

// before inserts a line in front of a statement or a field.
func before(file, old, line string) edit { return edit{file, old, line + "\n" + old} }

// after inserts a line behind a statement or an opening brace.
func after(file, old, line string) edit { return edit{file, old, old + "\n" + line + "\n"} }

// patch returns the edited files by their path under root.
func (b Bug) patch(root string) (map[string]string, error) {
	files := make(map[string]string)
	for _, e := range b.edits {
		path := filepath.Join(root, e.file)
		if _, loaded := files[path]; !loaded {
			source, err := os.ReadFile(path)
			if err != nil {
				return nil, b.mismatch(err)
			}
			files[path] = string(source)
		}

		if n := strings.Count(files[path], e.old); n != 1 {
			return nil, b.mismatch(fmt.Errorf("%s contains %q %d times, want once", e.file, e.old, n))
		}
		files[path] = strings.Replace(files[path], e.old, e.new, 1)
	}
	return files, nil
}

func (b Bug) mismatch(cause error) error {
	return fmt.Errorf("planted bug %s does not apply: %w\n"+
		"Adapt its edits in internal/tools/planted, so that %s. Then run: make planted BUG=%[1]s", b.Name, cause, b.Breaks)
}

// Overlay returns a file for the go command's flag -overlay, which plants the bug in the module at root.
func (b Bug) Overlay(t testing.TB, root string) string {
	t.Helper()
	root, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	files, err := b.patch(root)
	if err != nil {
		t.Fatal(err)
	}

	replacements := make(map[string]string)
	for path, source := range files {
		replacements[path] = writeTemp(t, filepath.Base(path), []byte(source))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	if err != nil {
		t.Fatal(err)
	}
	return writeTemp(t, "overlay.json", overlay)
}

func writeTemp(t testing.TB, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// choiceVariable says which bugs the tests plant: "all", "few", or the name of one. By default they plant none.
const choiceVariable = "ROLLCALL_PLANTED"

// few are the bugs that CI plants: one or two for each checker and each kind of code.
var few = []string{
	"NoServeFloor", "AckUnsaved", "CommitAlone", // the simulator
	"StaleReads",                  // the histories
	"LateContext", "LateWatchdog", // the lock test
}

// IsChosen reports whether this test run plants the bug.
func (b Bug) IsChosen() bool {
	switch choice := os.Getenv(choiceVariable); choice {
	case "all":
		return true
	case "few":
		return slices.Contains(few, b.Name)
	default:
		return choice == b.Name
	}
}
