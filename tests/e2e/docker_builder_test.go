//go:build e2e_docker

package e2e_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// builderProxy is the module proxy inside the builder image.
const builderProxy = "file:///proxy"

// imageFlags are the compiler flags of `make image`. Its cached packages are valid only with them.
const imageFlags = "-gcflags=all=-dwarf=false"

// importBuilder makes an image that stands in for the official golang image and needs no
// network. It has the release toolchain, a shell, the modules at builderProxy, and the
// packages that `make image` compiled.
func (c *compose) importBuilder() (name string) {
	c.t.Helper()
	name = c.project + ":builder"
	toolchain := "GOTOOLCHAIN=" + c.make("--silent", "print-RELEASE_GO")
	goLines := func(args ...string) []string {
		return strings.Split(c.run("env", append([]string{toolchain, "CGO_ENABLED=0", "go"}, args...)...), "\n")
	}
	c.run("go", "mod", "download")
	dirs := goLines("env", "GOROOT", "GOMODCACHE", "GOCACHE")

	files := imageFiles{}
	err := errors.Join(
		files.addPrograms("sh", "grep", "mkdir", "sed"),
		files.addToolchain(dirs[0]),
		files.addModules(dirs[1], filepath.Join(c.root, "go.sum")),
		files.addBuildCache(dirs[2], goLines("list", "-trimpath", imageFlags, "-deps", "-export", "-f", "{{.Export}}", "./cmd/rollcall")),
	)
	if err != nil {
		c.t.Fatal(err)
	}

	archive, w := io.Pipe()
	defer archive.Close()
	go func() { w.CloseWithError(files.writeTar(w)) }()
	cmd := exec.Command("docker", "import", "--change", "LABEL builder="+c.project,
		"--change", "ENV PATH=/usr/local/go/bin:/bin GOCACHE=/cache GOPATH=/go GOTOOLCHAIN=local TMPDIR=/cache GOFLAGS="+imageFlags, "-", name)
	cmd.Stdin = archive
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("docker import: %v\n%s", err, out)
	}
	// The stages that the classic builder leaves behind inherit the label.
	c.t.Cleanup(func() { c.run("docker", "image", "prune", "--all", "--force", "--filter", "label=builder="+c.project) })
	return name
}

// imageFiles maps the paths in an image to files of this machine.
type imageFiles map[string]string

// addPrograms adds programs as /bin/NAME, with their shared libraries.
func (f imageFiles) addPrograms(names ...string) error {
	for _, name := range names {
		path, err := exec.LookPath(name)
		if err != nil {
			return err
		}
		f["/bin/"+name] = path
		libraries, _ := exec.Command("ldd", path).Output() // fails for a static program
		for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
			f[library] = library
		}
	}
	return nil
}

// addToolchain adds the parts of a GOROOT that go build reads.
func (f imageFiles) addToolchain(root string) error {
	unused := regexp.MustCompile(`^(api|doc|lib|misc|test|src/cmd|bin/gofmt)$|/testdata$|_test\.go$|^pkg/tool/.*/(cgo|cover|fix|vet)$`)
	return fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && unused.MatchString(name):
			return fs.SkipDir
		case !entry.IsDir() && !unused.MatchString(name):
			f["/usr/local/go/"+name] = filepath.Join(root, name)
		}
		return nil
	})
}

// addModules adds what the module cache holds of the versions in go.sum.
func (f imageFiles) addModules(cache, goSum string) error {
	sums, err := os.ReadFile(goSum)
	capital := regexp.MustCompile(`[A-Z]`)
	for line := range strings.Lines(string(sums)) {
		fields := strings.Fields(line)
		base := strings.ToLower(capital.ReplaceAllString(fields[0], "!$0")) + "/@v/"
		names := []string{base + fields[1] + ".zip", base + fields[1] + ".info"}
		if version, ok := strings.CutSuffix(fields[1], "/go.mod"); ok {
			names = []string{base + version + ".mod"}
		}
		for _, name := range names {
			path := filepath.Join(cache, "cache/download", name)
			if _, err := os.Stat(path); err == nil {
				f["/proxy/"+name] = path
			}
		}
	}
	return err
}

// addBuildCache adds compiled packages, and the index entries (*-a) that name their hashes.
// With -trimpath they are valid in any directory.
func (f imageFiles) addBuildCache(cache string, packages []string) error {
	add := func(path string) { f["/cache"+strings.TrimPrefix(path, cache)] = path }
	hashes := map[string]bool{}
	for _, path := range packages {
		if path != "" {
			add(path)
			hashes[strings.TrimSuffix(filepath.Base(path), "-d")] = true
		}
	}
	entries, err := filepath.Glob(filepath.Join(cache, "??", "*-a"))
	for _, path := range entries {
		entry, _ := os.ReadFile(path) // another go command may have trimmed the cache
		if fields := bytes.Fields(entry); len(fields) > 2 && hashes[string(fields[2])] {
			add(path)
		}
	}
	return err
}

func (f imageFiles) writeTar(w io.Writer) error {
	archive := tar.NewWriter(w)
	for name, path := range f {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		// go touches the old cache entries that it uses, and the engine would copy each of them.
		header := tar.Header{Name: name[1:], Mode: 0o755, Size: int64(len(content)), ModTime: time.Now()}
		if err := archive.WriteHeader(&header); err != nil {
			return err
		}
		if _, err := archive.Write(content); err != nil {
			return err
		}
	}
	return archive.Close()
}
