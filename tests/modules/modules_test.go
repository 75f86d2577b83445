//go:build deploy && linux

// Package modules_test uses the project's Go modules as their users do: by import path and
// version, where replace directives do not apply. It needs the full git history, and root or
// unprivileged user namespaces.
package modules_test

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	owner    = "github.com/rollcall"
	module   = owner + "/rollcall"
	resolver = module + "/grpcresolver"
)

// quickly are build flags that save time: each version of the project is compiled from scratch.
var quickly = []string{"-gcflags=" + module + "/...=-N -l -dwarf=false", "-ldflags=-s -w"}

// TestUntaggedCommit fails if the resolver uses more of the SDK than its go.mod requires.
func TestUntaggedCommit(t *testing.T) {
	t.Parallel()
	needTools(t)
	o := newOutside(t)
	commit := o.git("rev-parse", "HEAD")
	query := "latest"
	if o.git("tag", "--list", "v*") != "" { // then latest is a release
		query = commit
	}
	o.useModules(query, "-"+commit[:12])
}

// TestRelease tags the modules in the order of a release.
func TestRelease(t *testing.T) {
	if !testenv.Full() {
		t.Skip("it compiles the project a second time: set FULL=1")
	}
	t.Parallel()
	needTools(t)
	o := newOutside(t)
	const version = "v1.999.0" // above every real tag
	// Go's build cache has an index of each version's files, and assumes that they never change.
	o.env = append(o.env, "GODEBUG=goindex=0")
	o.git("tag", version)
	o.run(filepath.Join(o.repo, "grpcresolver"), "go", "mod", "edit", "-require", module+"@"+version)
	o.git("commit", "--all", "--message", "require "+version)
	o.git("tag", "grpcresolver/"+version)
	o.useModules("latest", version)
}

func needTools(t *testing.T) {
	t.Helper()
	for tool, pkg := range map[string]string{"git": "git", "unshare": "util-linux", "mount": "mount"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatalf("%v: apt-get install %s", err, pkg)
		}
	}
}

// useModules installs the server and runs both programs of testdata against it. The query
// must select versions with the given suffix.
func (o *outside) useModules(query, suffix string) {
	t := o.t
	o.runGo(t.TempDir(), append(append([]string{"install"}, quickly...), module+"/cmd/rollcall@"+query)...)
	server := filepath.Join(o.bin, "rollcall")
	if line := o.run(o.bin, server, "version"); !strings.HasPrefix(line, "rollcall v") || !strings.Contains(line, suffix+" ") {
		t.Errorf("rollcall version prints %q, want a version that ends in %s", line, suffix)
	}
	addr := startNode(t, server)
	checkDashboard(t, addr)
	o.env = append(o.env, "ROLLCALL_ADDR="+addr)

	dir := o.newProgram("sdk", module+"/clientsdk@"+query)
	if got := o.runProgram(dir); got != "worker-1" {
		t.Errorf("the SDK's program prints %q, want worker-1", got)
	}

	dir = o.newProgram("resolver", resolver+"@"+query)
	if got := o.selectedVersion(dir, resolver); !strings.HasSuffix(got, suffix) {
		t.Errorf("go get selects the resolver %s, want a version that ends in %s", got, suffix)
	}
	// Only with the oldest SDK that the resolver allows does the build prove that it suffices.
	required := o.run(filepath.Join(o.repo, "grpcresolver"), "go", "list", "-m", "-f", "{{.Version}}", module)
	if got := o.selectedVersion(dir, module); got != required {
		t.Errorf("go get selects the SDK %s, but the resolver requires %s", got, required)
	}
	if got := o.runProgram(dir); got != "SERVING" {
		t.Errorf("the resolver's program prints %q, want SERVING", got)
	}
}

// newProgram makes a module of a program in testdata, with that dependency, and returns its directory.
func (o *outside) newProgram(name, dependency string) string {
	o.t.Helper()
	dir := o.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", name))); err != nil {
		o.t.Fatal(err)
	}
	o.run(dir, "go", "mod", "init", "example.com/"+name)
	o.runGo(dir, "get", dependency)
	o.runGo(dir, "get", ".") // the program's other imports
	return dir
}

func (o *outside) runProgram(dir string) string {
	o.t.Helper()
	return o.runGo(dir, append(append([]string{"run"}, quickly...), ".")...)
}

func (o *outside) selectedVersion(dir, path string) string {
	o.t.Helper()
	return o.runGo(dir, "list", "-m", "-f", "{{.Version}}", path)
}

func startNode(t *testing.T, binary string) (url string) {
	t.Helper()
	cluster := clustertest.New(t, localcluster.Config{Binary: binary, Size: 1}).Start()
	clustertest.Await(t, time.Minute, cluster.WaitReady)
	return cluster.Endpoints()[0]
}

// checkDashboard fetches an embedded file, which a module's archive could lack.
func checkDashboard(t *testing.T, url string) {
	t.Helper()
	response, err := http.Get(url + "/dashboard/main.js")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK || !strings.Contains(string(body), "import") {
		t.Errorf("the dashboard's script: %s, error %v: %.200q", response.Status, err, body)
	}
}
