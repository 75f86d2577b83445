//go:build deploy && linux

package kubernetes_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	// The manual's images are in exampleRegistry. The tests name theirs after testRegistry, which does not exist.
	exampleRegistry = "registry.example.com"
	testRegistry    = "rollcall.test"

	// current is the tag of the images with bin/rollcall. Those of the last release have its commit as their tag.
	current = "1"
)

// programDir returns the directory that has a version of rollcall.
func programDir(version string) string {
	if version == current {
		return root + "/bin"
	}
	return root + "/dist/rollcall-" + version
}

// withTestImages replaces the manual's images with the ones that have a version of rollcall.
func withTestImages(text, version string) string {
	return strings.NewReplacer(
		exampleRegistry+"/rollcall:1", testRegistry+"/rollcall:"+version,
		exampleRegistry+"/shop:1", testRegistry+"/shop:"+version,
		exampleRegistry, testRegistry,
	).Replace(text)
}

// buildingImages makes the tests wait for the first one, which builds the archive.
var buildingImages sync.Mutex

// imageArchive returns the path of a file with all images, as `docker save` writes it.
func imageArchive(t *testing.T) string {
	buildingImages.Lock()
	defer buildingImages.Unlock()
	archive := filepath.Join(sharedDir, "images.tar")
	if _, err := os.Stat(archive); err != nil {
		buildImages(t)
	}
	return archive
}

// buildImages builds rollcall's image with the Dockerfile, and the application's with the guide's line.
func buildImages(t *testing.T) {
	testenv.NeedPrograms(t, "docker")
	args := []string{".ci/with-docker", "tests/kubernetes/testdata/images.sh", testRegistry, sharedDir}
	prepareContexts(t, current, root)
	args = append(args, current)
	if testenv.Full() && lastRelease != "" {
		prepareContexts(t, lastRelease, clustertest.Checkout(t, root, lastRelease))
		args = append(args, lastRelease)
	}

	// A private engine would add a bridge and packet filters to the machine's network.
	if exec.Command("docker", "info").Run() != nil {
		args = append([]string{"unshare", "--net"}, args...)
	}
	docker := exec.Command("env", args...)
	docker.Dir = root
	_, err := output(docker)
	must(t, err)
}

// prepareContexts writes what images.sh needs for one version.
func prepareContexts(t *testing.T, version, checkout string) {
	context := filepath.Join(sharedDir, "rollcall-"+version)
	must(t, os.MkdirAll(filepath.Join(context, "data"), 0o755))
	program := readFile(t, programDir(version)+"/rollcall")
	must(t, os.WriteFile(filepath.Join(context, "rollcall"), []byte(program), 0o755))

	shop := "shop-" + version
	build := exec.Command("go", "build", "-C", checkout, "-o", filepath.Join(sharedDir, "shop", shop), "./internal/tools/shop")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	_, err := output(build)
	must(t, err)

	copyLine := withTestImages(guideBlock(t, "COPY --from"), version)
	dockerfile := "FROM scratch\nCOPY " + shop + " /shop\nUSER 1000\n" + copyLine
	must(t, os.WriteFile(filepath.Join(sharedDir, "shop", "Dockerfile-"+version), []byte(dockerfile), 0o644))
}
