//go:build e2e_docker

package e2e_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestComposeUpInAFreshClone writes a lease under `make up`, removes the containers and the
// image, and finds the lease again under `docker compose up`.
func TestComposeUpInAFreshClone(t *testing.T) {
	if !testenv.Full() {
		t.Skip("it copies the toolchain and all modules into an image: set FULL=1")
	}
	program := findComposeV2(t)
	c := newCompose(t)
	clone, image := c.cloneWorkTree(), c.project+":test"
	variables := []string{"--chdir", clone, "ROLLCALL_IMAGE=" + image, "BUILDER_IMAGE=" + c.importBuilder(), "GOPROXY=" + builderProxy}
	inClone := func(args ...string) string { return c.run("env", append(append(variables, program...), args...)...) }

	// The rest uses a project of its own, so as to leave a developer's cluster alone.
	var config struct{ Name string }
	if out := inClone("config", "--format", "json"); json.Unmarshal([]byte(out[max(strings.Index(out, "{"), 0):]), &config) != nil {
		t.Fatalf("compose config: %s", out)
	}
	if recipe := c.run("make", "--dry-run", "--old-file=image", "up"); !strings.Contains(recipe, " -p "+config.Name+" ") {
		t.Errorf("compose.yaml has the project %q, but make up runs:\n%s", config.Name, recipe)
	}

	c.make("up", "--old-file=image")
	c.run(rollcall, "register", "web-1", "--ttl", "1h", "--addr", strings.Join(published, ","))
	const imageSettings = "{{.Config.User}} {{.Config.Env}} {{.Config.Entrypoint}} {{.Config.Cmd}}"
	want := c.run("docker", "inspect", "--format", imageSettings, image)
	inClone("-p", c.project, "down")
	c.run("docker", "rmi", image)

	if out := inClone("-p", c.project, "up", "--detach", "--wait"); strings.Contains(out, "Pulling") {
		t.Errorf("compose tried to pull an image:\n%s", out)
	}
	c.awaitReady(30 * time.Second)
	for _, endpoint := range published {
		if a := get(endpoint, wire.PathLeases+"/web-1?consistency=linearizable", nil); !a.ok() {
			t.Errorf("the lease of make up, at %s: %s", endpoint, a)
		}
	}
	if got := c.run("docker", "inspect", "--format", imageSettings, image); got != want {
		t.Errorf("the image has %s, but make image gives %s", got, want)
	}
	commit := c.run("git", "-C", clone, "rev-parse", "HEAD")[:7]
	if got := c.run("docker", "exec", c.container("n3"), "/rollcall", "version"); !strings.HasPrefix(got, "rollcall "+commit+" ") {
		t.Errorf("the version is %q, want the commit %s", got, commit)
	}

	// A volume that `make up` did not prepare must be writable, too.
	inClone("-p", c.project, "down", "--volumes")
	inClone("-p", c.project, "up", "--detach", "--wait")
	if a := get(published[0], wire.PathLeases+"/web-1?consistency=linearizable", nil); a.status != 404 {
		t.Errorf("the lease after down --volumes: %s", a)
	}
}

// cloneWorkTree returns a clone whose last commit holds the uncommitted changes.
func (c *compose) cloneWorkTree() string {
	c.t.Helper()
	dir := filepath.Join(c.t.TempDir(), "My Clone")
	c.run("git", "clone", "--quiet", c.root, dir)
	c.run("git", "-C", dir, "--work-tree", c.root, "add", "--all")
	c.run("git", "-C", dir, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "--no-gpg-sign", "--message", "work tree")
	c.run("git", "-C", dir, "reset", "--hard")
	return dir
}

// findComposeV2 returns Docker's plugin, else the first docker-compose on PATH that is not version 1.
func findComposeV2(t *testing.T) []string {
	t.Helper()
	if exec.Command("docker", "compose", "version").Run() == nil {
		return []string{"docker", "compose"}
	}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		path := filepath.Join(dir, "docker-compose")
		if version, err := exec.Command(path, "version", "--short").Output(); err == nil && !strings.HasPrefix(string(version), "1.") {
			return []string{path}
		}
	}
	testenv.Missing(t, "Compose v2: install Docker's Compose plugin, or put conda-forge's docker-compose on PATH")
	return nil
}
