package manual_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// A repository holds the pages of the project and everything that they may name.
type repository struct {
	pages map[string]*page // by path
	paths map[string]bool  // files and directories

	// names holds the Go names of all modules in each form that a page may use: Name,
	// pkg.Name, Type.Member and pkg.Type.Member. It also holds the selectors that the code
	// uses, such as errors.Is, and its string literals, such as the names of HTTP headers.
	names     map[string]bool
	methods   map[string][]string // by pkg.Type.Method, outside tests: the methods and fields that it uses
	tests     map[string][]string // the functions of the test files in each directory
	variables map[string]bool     // ROLLCALL_* variables that the code, the Makefile or the script of a target uses
	targets   map[string]bool     // of the Makefile and of the scripts
	commands  []*cobra.Command    // of rollcall, the root first
}

var (
	variable   = regexp.MustCompile(`\bROLLCALL_[A-Z0-9_]*[A-Z0-9]\b`)
	makeTarget = regexp.MustCompile(`(?m)^([a-z0-9-]+):`)
	// scriptTarget matches the line that makes a script a target.
	scriptTarget = regexp.MustCompile(`(?m)^# make ([a-z0-9-]+): `)
)

func readRepository(files fs.FS) (*repository, error) {
	r := &repository{
		pages: map[string]*page{}, paths: map[string]bool{}, names: map[string]bool{}, methods: map[string][]string{},
		tests: map[string][]string{}, variables: map[string]bool{}, targets: map[string]bool{},
	}
	r.addCommands()
	return r, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (slices.Contains([]string{".git", "bin", "dist"}, name) || entry.Name() == "node_modules") {
			return fs.SkipDir
		}
		r.paths[name] = true
		ext := path.Ext(name)
		isPythonClient := ext == ".py" && strings.HasPrefix(name, "clientsdk/python/src/")
		isRead := slices.Contains([]string{".md", ".go", ".sh"}, ext) || name == "Makefile" || isPythonClient
		if entry.IsDir() || strings.Contains(name, "testdata/") || !isRead {
			return nil
		}
		text, err := fs.ReadFile(files, name)
		switch {
		case err != nil:
			return err
		case ext == ".go":
			return r.addGo(name, text)
		case ext == ".md":
			r.pages[name] = parsePage(name, string(text))
		case isPythonClient:
			r.addVariables(string(text))
		case ext == ".sh":
			if m := scriptTarget.FindSubmatch(text); m != nil {
				r.targets[string(m[1])] = true
				r.addVariables(string(text))
			}
		default:
			r.addVariables(string(text))
			for _, m := range makeTarget.FindAllSubmatch(text, -1) {
				r.targets[string(m[1])] = true
			}
		}
		return nil
	})
}

func (r *repository) addGo(name string, text []byte) error {
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	pkg, isTest := strings.TrimSuffix(file.Name.Name, "_test"), strings.HasSuffix(name, "_test.go")
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if decl.Recv != nil {
				method := []string{pkg, typeName(decl.Recv.List[0].Type), decl.Name.Name}
				r.declare(method...)
				if !isTest {
					r.methods[strings.Join(method, ".")] = selectedNames(decl)
				}
				continue
			}
			r.declare(pkg, decl.Name.Name)
			if isTest {
				r.tests[path.Dir(name)] = append(r.tests[path.Dir(name)], decl.Name.Name)
			}
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				r.addSpec(pkg, spec)
			}
		}
	}
	ast.Inspect(file, func(node ast.Node) bool {
		r.addUse(node, isTest)
		return true
	})
	return nil
}

func (r *repository) addSpec(pkg string, spec ast.Spec) {
	switch spec := spec.(type) {
	case *ast.ValueSpec:
		for _, name := range spec.Names {
			r.declare(pkg, name.Name)
		}
	case *ast.TypeSpec:
		r.declare(pkg, spec.Name.Name)
		var members []*ast.Field
		switch t := spec.Type.(type) {
		case *ast.StructType:
			members = t.Fields.List
		case *ast.InterfaceType:
			members = t.Methods.List
		}
		for _, member := range members {
			if len(member.Names) == 0 {
				r.declare(pkg, spec.Name.Name, typeName(member.Type))
			}
			for _, name := range member.Names {
				r.declare(pkg, spec.Name.Name, name.Name)
			}
		}
	}
}

// addUse records selectors and string literals. Tests hold mistyped names on purpose, so
// their literals count only as arguments of os.Getenv.
func (r *repository) addUse(node ast.Node, isTest bool) {
	switch node := node.(type) {
	case *ast.SelectorExpr:
		if x, ok := node.X.(*ast.Ident); ok {
			r.declare(x.Name, node.Sel.Name)
		}
	case *ast.BasicLit:
		if text, err := strconv.Unquote(node.Value); err == nil && !isTest {
			r.names[text] = true
			r.addVariables(text)
		}
	case *ast.CallExpr:
		if typeName(node.Fun) == "Getenv" && len(node.Args) == 1 {
			r.addUse(node.Args[0], false)
		}
	}
}

func (r *repository) addVariables(text string) {
	if strings.Contains(text, "ROLLCALL_") {
		for _, name := range variable.FindAllString(text, -1) {
			r.variables[name] = true
		}
	}
}

// declare records a qualified name, and each shorter form that omits leading parts.
func (r *repository) declare(parts ...string) {
	for i := range parts {
		r.names[strings.Join(parts[i:], ".")] = true
	}
}

// typeName returns T for T, *T, pkg.T and T[P].
func typeName(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.Ident:
		return expr.Name
	case *ast.StarExpr:
		return typeName(expr.X)
	case *ast.SelectorExpr:
		return expr.Sel.Name
	case *ast.IndexExpr:
		return typeName(expr.X)
	case *ast.IndexListExpr:
		return typeName(expr.X)
	}
	return ""
}
