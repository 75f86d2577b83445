//go:build deploy && linux

// Package kubernetes_test runs the Helm chart, the guide docs/operating/kubernetes.md and the
// applications of deploy/kubernetes in a real Kubernetes.
//
// Each test starts a cluster of its own with internal/tools/kubernetes/cluster.sh, unless the
// variable ROLLCALL_TEST_CONTEXT names one. The tests reach pods only through the API server.
package kubernetes_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	root  = "../.."
	chart = root + "/deploy/helm/rollcall"

	// timeout bounds each wait. It allows for a machine that is very busy.
	timeout = 3 * time.Minute
)

// poller pauses for a second, because most checks start kubectl.
var poller = testenv.Poller{Interval: time.Second}

// lastRelease is the commit from which TestUpgradeFromTheLastRelease upgrades. make test-kubernetes sets it.
var lastRelease = os.Getenv("ROLLCALL_UPGRADE_FROM")

// sharedDir has the files that several tests use. It is in dist, because an interrupted run leaves it behind.
var sharedDir string

func TestMain(m *testing.M) {
	dist, err := filepath.Abs(root + "/dist")
	if err != nil {
		log.Fatal(err)
	}
	sharedDir = filepath.Join(dist, "kubernetes-"+rand.Text())
	defer os.RemoveAll(sharedDir)
	m.Run()
}

func onlyInFull(t *testing.T) {
	t.Helper()
	if !testenv.Full() {
		t.Skip("it takes minutes: set FULL=1")
	}
}

// await calls check until it returns nil.
func await(t *testing.T, check func() error) {
	t.Helper()
	poller.Retry(t, timeout, check)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantRefusal fails unless err contains the text.
func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got error %v, want one with %q", err, text)
	}
}

// output returns the standard output of a command. Its error has the standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return string(out), fmt.Errorf("%s: %w: %s", cmd, err, &stderr)
	}
	return string(out), nil
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return string(content)
}
