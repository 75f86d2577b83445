package docs

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/rollcall/rollcall/"

// row is the row of a package in the table of architecture.md.
type row struct {
	line    int
	imports []string
}

// allows reports whether the row names a package, itself or as folder/*.
func (r row) allows(path string) bool {
	return slices.ContainsFunc(r.imports, func(name string) bool {
		folder, all := strings.CutSuffix(name, "*")
		return name == path || all && strings.HasPrefix(path, folder)
	})
}

// TestImportsGoDown checks every package against its row of the table in architecture.md,
// as go/build/deps_test.go does for the standard library. That includes a package's own
// tests. External test packages (package x_test) are exempt, since nothing can import them.
func TestImportsGoDown(t *testing.T) {
	table, packages := readTable(t), readImports(t)
	for path, imports := range packages {
		r, ok := table[path]
		if !ok {
			t.Errorf("%s has no row in architecture.md", path)
			continue
		}
		for _, imported := range imports {
			if !r.allows(imported) {
				t.Errorf("%s imports %s, which its row in architecture.md does not name", path, imported)
			} else if table[imported].line >= r.line {
				t.Errorf("%s imports %s, which must be in an earlier row of architecture.md", path, imported)
			}
		}
	}
	for path := range table {
		if _, ok := packages[path]; !ok {
			t.Errorf("%s has a row in architecture.md, but is no package", path)
		}
	}
}

func TestTheBoxesOfTheDiagramAreFolders(t *testing.T) {
	boxes := regexp.MustCompile(`│ ([a-z/]+) │`).FindAllStringSubmatch(strings.Split(readArchitecture(t), "```")[1], -1)
	if len(boxes) < 10 {
		t.Fatalf("found only %d boxes", len(boxes))
	}
	for _, box := range boxes {
		if info, err := os.Stat(filepath.Join("..", box[1])); err != nil || !info.IsDir() {
			t.Errorf("the box %s is no folder", box[1])
		}
	}
}

func readArchitecture(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func readTable(t *testing.T) map[string]row {
	t.Helper()
	_, text, _ := strings.Cut(readArchitecture(t), "| package | job | may import |\n| --- | --- | --- |\n")
	text, _, _ = strings.Cut(text, "\n\n")
	table := make(map[string]row)
	for i, line := range strings.Split(strings.ReplaceAll(text, "`", ""), "\n") {
		cells := strings.Split(line, "|")
		if len(cells) != 5 {
			t.Fatalf("architecture.md: want three cells in the row %q", line)
		}
		for path := range strings.FieldsSeq(cells[1]) {
			if _, twice := table[path]; twice {
				t.Errorf("%s has two rows in architecture.md", path)
			}
			table[path] = row{i, strings.Fields(cells[3])}
		}
	}
	return table
}

// readImports returns, for every package of the module, which others of it its
// files import.
func readImports(t *testing.T) map[string][]string {
	t.Helper()
	packages := make(map[string][]string)
	err := filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() && (name == "testdata" || name == "node_modules" || path != ".." && (strings.HasPrefix(name, ".") || isModule(path))) {
			return filepath.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(name, ".go") {
			return nil
		}
		return readFile(packages, path)
	})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

// isModule tells whether a directory is a module of its own, which has no row.
func isModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

func readFile(packages map[string][]string, path string) error {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		return err
	}
	dir, err := filepath.Rel("..", filepath.Dir(path))
	if err != nil {
		return err
	}
	dir = filepath.ToSlash(dir)
	if strings.HasSuffix(file.Name.Name, "_test") {
		return nil
	}
	if _, known := packages[dir]; !known {
		packages[dir] = nil
	}
	for _, spec := range file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return err
		}
		if ours, ok := strings.CutPrefix(imported, module); ok && !slices.Contains(packages[dir], ours) {
			packages[dir] = append(packages[dir], ours)
		}
	}
	return nil
}
