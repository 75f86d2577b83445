//go:build deploy && linux

// Package kubernetes_test installs the Helm chart into a real control plane: etcd, kube-apiserver,
// kube-controller-manager and kube-scheduler. Small stand-ins replace the kubelet and the
// cluster's DNS, and run each pod as a process of bin/rollcall.
//
// The test binary runs in the namespaces of package lab, so its ports and mounts are its own.
package kubernetes_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/lab"
)

const (
	chart  = "../../deploy/helm/rollcall"
	binary = "../../bin/rollcall"
	image  = "image.repository=registry.example/rollcall,image.tag=1"

	// timeout bounds each wait. It allows for a machine that is very busy.
	timeout = 3 * time.Minute
)

// labDir is the directory for all files of the control plane and the pods.
var labDir string

func TestMain(m *testing.M) {
	for _, program := range []string{"helm", "kubectl", "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "ip", "iptables", binary} {
		if _, err := exec.LookPath(program); err != nil {
			fmt.Fprintf(os.Stderr, "%v\nInstall kubernetes-helm, kubernetes-client and kubernetes-server from conda-forge, "+
				"and etcd-server, iproute2 and iptables from Debian. Then run make test-kubernetes as root.\n", err)
			os.Exit(1)
		}
	}
	code, err := lab.RunIsolated(func(ctx context.Context, dir string) int {
		defer context.AfterFunc(ctx, func() { os.Exit(1) })()
		labDir = dir
		return m.Run()
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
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

// run returns the standard output of a program. Its error has the standard error.
func run(program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, &stderr)
	}
	return string(out), nil
}
