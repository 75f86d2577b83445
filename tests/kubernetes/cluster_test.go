//go:build deploy && linux

package kubernetes_test

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var (
	// namedContext is a context of the user's kubeconfig. Without it, the tests never read that file.
	namedContext = os.Getenv("ROLLCALL_TEST_CONTEXT")
	// loadCommand gives the named cluster an archive of images. A context of kind needs none.
	loadCommand = os.Getenv("ROLLCALL_TEST_LOAD_IMAGE")
)

const (
	defaultDomain = "cluster.local"
	dnsTTL        = 30 * time.Second // as in cluster.sh, and in most clusters

	// Exit codes of cluster.sh.
	exitUnavailable = 69
	exitMissing     = 77
)

// cluster is the Kubernetes cluster of one test.
type cluster struct {
	t      *testing.T
	domain string   // of its DNS
	prefix []string // the command that runs a program as a client of the cluster
	own    bool     // cluster.sh runs it, so the test may break its machines
}

// startCluster returns a cluster that has the images of the tests.
func startCluster(t *testing.T) *cluster { return startClusterWithDomain(t, defaultDomain) }

// startClusterWithDomain is startCluster with another domain. A named cluster keeps the default.
func startClusterWithDomain(t *testing.T, domain string) *cluster {
	testenv.NeedPrograms(t, "helm", "kubectl")
	if namedContext != "" {
		return useNamedCluster(t)
	}

	t.Parallel()
	c := runClusterScript(t, 3, domain)
	c.run("load-image", imageArchive(t))
	return c
}

// useNamedCluster works with a copy of the context, so the user's kubeconfig does not change.
func useNamedCluster(t *testing.T) *cluster {
	load := loadCommand
	if kind, isKind := strings.CutPrefix(namedContext, "kind-"); isKind {
		load = cmp.Or(load, "kind load image-archive --name "+kind)
	}
	if load == "" {
		t.Fatal("set ROLLCALL_TEST_LOAD_IMAGE to a command that loads an archive of images into the cluster")
	}

	config, err := output(exec.Command("kubectl", "config", "view", "--minify", "--flatten", "--context", namedContext))
	must(t, err)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	must(t, os.WriteFile(path, []byte(config), 0o600))

	c := &cluster{t: t, domain: defaultDomain, prefix: []string{"env", "KUBECONFIG=" + path}}
	c.run("sh", "-c", load+` "$0"`, imageArchive(t))
	return c
}

// runClusterScript runs cluster.sh until the test ends, or skips the test if this machine cannot.
func runClusterScript(t *testing.T, nodes int, domain string) *cluster {
	// The cluster lasts as long as the pipe to cat, so it also ends if this process is killed.
	script := exec.Command(root+"/internal/tools/kubernetes/cluster.sh", "sh", "-c", `echo "$CLUSTER_DIR"; exec cat`)
	script.Env = append(os.Environ(), fmt.Sprint("NODES=", nodes), "CLUSTER_DOMAIN="+domain)
	var stderr bytes.Buffer
	script.Stderr = &stderr
	stdin, err := script.StdinPipe()
	must(t, err)
	stdout, err := script.StdoutPipe()
	must(t, err)
	must(t, script.Start())

	dir, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		err = script.Wait()
		need := strings.TrimSpace(strings.TrimPrefix(stderr.String(), "cluster.sh needs "))
		switch script.ProcessState.ExitCode() {
		case exitUnavailable:
			testenv.Unavailable(t, "%s, or a cluster that ROLLCALL_TEST_CONTEXT names", need)
		case exitMissing:
			testenv.Missing(t, "%s", need)
		}
		t.Fatalf("cluster.sh: %v\n%s", err, &stderr)
	}

	t.Cleanup(func() {
		stdin.Close()
		if err := script.Wait(); err != nil {
			t.Errorf("cluster.sh: %v\n%s", err, &stderr)
		}
	})
	enter := filepath.Join(strings.TrimSpace(dir), "enter")
	return &cluster{t: t, domain: domain, prefix: []string{enter}, own: true}
}

// command returns a command whose kubectl and helm reach the cluster.
func (c *cluster) command(args ...string) *exec.Cmd {
	all := slices.Concat(c.prefix, args)
	cmd := exec.Command(all[0], all[1:]...)

	// The user's variables for Helm could name another cluster or namespace.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "HELM_") })
	return cmd
}

// run runs a command that must succeed, and returns its trimmed output.
func (c *cluster) run(args ...string) string {
	c.t.Helper()
	out, err := output(c.command(args...))
	must(c.t, err)
	return strings.TrimSpace(out)
}

// needOwnMachines skips a test that would have to break a machine of a named cluster.
func needOwnMachines(t *testing.T) {
	t.Helper()
	if namedContext != "" {
		testenv.Unavailable(t, "machines that it may break, so unset ROLLCALL_TEST_CONTEXT")
	}
}

// cutOff takes a machine's link down until the returned function is called.
func (c *cluster) cutOff(machine string) (reconnect func()) {
	c.run("ip", "link", "set", machine, "down")
	return func() { c.run("ip", "link", "set", machine, "up") }
}
