package loop

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// elsewhere lists the headers that the server's source names, and that cannot matter to a
// request that a loop responds to.
var elsewhere = map[string]string{
	"access-control-request-method": "only with Origin",
	"sec-fetch-site":                "only with Origin",

	"location":      "of a response",
	"rollcall-node": "of a response",
	"vary":          "of a response",

	"accept-encoding":        "another route",
	"last-event-id":          "another route",
	"rollcall-page-bytes":    "another route",
	"rollcall-keepalive":     "another route",
	"rollcall-rtt-ms":        "another route",
	"sec-websocket-key":      "another route",
	"sec-websocket-protocol": "another route",
	"sec-websocket-version":  "another route",
}

// TestEveryHeaderThatTheServerReadsHasARule fails when a handler begins to read a header that loops skip.
func TestEveryHeaderThatTheServerReadsHasARule(t *testing.T) {
	read := findHeaderReads(parseSource(t, "../..", "../../../internal/protocol"))
	for _, known := range []string{"authorization", "idempotency-key", "origin", "rollcall-implicit-namespace"} {
		if !slices.Contains(read, known) {
			t.Fatalf("got the headers %q from the source, want %s among them", read, known)
		}
	}

	for _, name := range read {
		if ruleOf([]byte(name)) == skipHeader && elsewhere[name] == "" {
			t.Errorf("got no rule for %s, which the server reads; want it in headerRules, or in elsewhere with a reason", name)
		}
	}
	for name := range elsewhere {
		if !slices.Contains(read, name) {
			t.Errorf("got no read of %s in the source, want one for each name in elsewhere", name)
		}
	}
	for name, want := range headerRules {
		if got := ruleOf([]byte(strings.ToUpper(name))); got != want {
			t.Errorf("%s: got rule %d, want %d", name, got, want)
		}
	}
}

// parseSource parses the files under some folders, except tests, the APIs that have ports of their own,
// and tickets, whose header is not one of HTTP.
func parseSource(t *testing.T, folders ...string) (files []*ast.File) {
	t.Helper()
	parse := func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case slices.Contains([]string{"consul", "dns", "ticket"}, entry.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	}

	for _, folder := range folders {
		if err := filepath.WalkDir(folder, parse); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// findHeaderReads returns the names of the headers that the files look up, in lower case.
func findHeaderReads(files []*ast.File) []string {
	constants := findConstants(files)
	names := make(map[string]bool)
	for _, file := range files {
		assigned := make(map[ast.Node]bool)
		for node := range ast.Preorder(file) {
			if assignment, ok := node.(*ast.AssignStmt); ok {
				for _, target := range assignment.Lhs {
					assigned[target] = true
				}
			}
			if name := textOf(headerKey(node), constants); name != "" && !assigned[node] {
				names[strings.ToLower(name)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// headerKey returns the key of Header[key], Header.Get(key), Header.Values(key) or HeaderOnce(key), or nil.
func headerKey(node ast.Node) ast.Expr {
	switch node := node.(type) {
	case *ast.IndexExpr:
		if lastName(node.X) == "Header" {
			return node.Index
		}
	case *ast.CallExpr:
		method, ok := node.Fun.(*ast.SelectorExpr)
		if !ok {
			return nil
		}
		looksUp := method.Sel.Name == "Get" || method.Sel.Name == "Values"
		if looksUp && lastName(method.X) == "Header" || method.Sel.Name == "HeaderOnce" {
			return node.Args[0]
		}
	}
	return nil
}

// findConstants returns the string constants that packages declare at their top level, by their names.
func findConstants(files []*ast.File) map[string]string {
	constants := make(map[string]string)
	note := func(node ast.Node) bool {
		if spec, ok := node.(*ast.ValueSpec); ok {
			for i, value := range spec.Values {
				constants[spec.Names[i].Name] = textOf(value, nil)
			}
		}
		_, isFunc := node.(*ast.FuncDecl)
		return !isFunc
	}

	for _, file := range files {
		ast.Inspect(file, note)
	}
	return constants
}

// textOf returns the value of a string literal or of a constant, and "" for other expressions.
func textOf(e ast.Expr, constants map[string]string) string {
	if literal, ok := e.(*ast.BasicLit); ok {
		text, _ := strconv.Unquote(literal.Value)
		return text
	}
	return constants[lastName(e)]
}

// lastName returns c for the expressions c and a.b.c.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
