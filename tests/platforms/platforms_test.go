//go:build deploy

// Package platforms_test type-checks the program for every platform of a release. That takes
// seconds, whereas go build and go vet compile all dependencies for each platform.
package platforms_test

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const root = "../.."

func TestEveryPlatformTypeChecks(t *testing.T) {
	config, err := os.ReadFile(filepath.Join(root, ".goreleaser.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	targets := regexp.MustCompile(`targets: \[([a-z]+)_([a-z0-9]+)`).FindAllStringSubmatch(string(config), -1)
	if len(targets) == 0 {
		t.Fatal(".goreleaser.yaml has no targets")
	}
	targets = append(targets, []string{"", "freebsd", "amd64"}) // not released, but go install builds it
	c := checker{files: token.NewFileSet(), parsed: make(map[string]*ast.File)}
	for _, target := range targets {
		goos, goarch := target[1], target[2]
		t.Run(goos+"_"+goarch, func(t *testing.T) {
			c.check(t, goarch, listPackages(t, goos, goarch))
		})
	}
}

// listedPackage is a result of go list -json.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // of vendored imports
	Module          struct{ Main bool }
}

// listPackages returns the packages of the program and the SDK, each after its dependencies.
func listPackages(t *testing.T, goos, goarch string) (list []listedPackage) {
	t.Helper()
	cmd := exec.Command("go", "list", "-C", root, "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "./cmd/rollcall", "./clientsdk/...")
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch), t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		list = append(list, p)
	}
	return list
}

// checker parses each file once for all platforms.
type checker struct {
	files  *token.FileSet
	parsed map[string]*ast.File
}

// check reports every type error. It reads only the declarations of other modules.
func (c checker) check(t *testing.T, goarch string, list []listedPackage) {
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for _, p := range list {
		if checked[p.ImportPath] != nil {
			continue
		}
		config := types.Config{
			Sizes:            types.SizesFor("gc", goarch),
			IgnoreFuncBodies: !p.Module.Main,
			Importer:         importer{checked, p.ImportMap},
			Error:            func(err error) { t.Error(err) },
		}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, c.files, c.parse(t, p), nil) // Error has reported it
	}
}

func (c checker) parse(t *testing.T, p listedPackage) (files []*ast.File) {
	for _, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		if c.parsed[path] == nil {
			file, err := parser.ParseFile(c.files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			c.parsed[path] = file
		}
		files = append(files, c.parsed[path])
	}
	return files
}

type importer struct {
	checked  map[string]*types.Package
	vendored map[string]string
}

func (i importer) Import(path string) (*types.Package, error) {
	if vendored, ok := i.vendored[path]; ok {
		path = vendored
	}
	return i.checked[path], nil
}
