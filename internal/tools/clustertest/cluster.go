// Package clustertest ties the clusters, processes and ports of package localcluster to a test.
// An error fails the test, everything ends with the test, and a failed test shows the logs.
// It is a package of its own because the product imports localcluster.
package clustertest

import (
	"context"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// Cluster is the nodes of one test.
type Cluster struct {
	*localcluster.Cluster
	CA, AdminToken string // empty unless Secure was called; CA is in PEM format

	t testing.TB
}

// New prepares a cluster and starts nothing. cfg.Dir defaults to a temporary directory.
func New(t testing.TB, cfg localcluster.Config) *Cluster {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	c, err := localcluster.New(cfg)
	check(t, err)
	t.Cleanup(func() {
		if c.Close(); t.Failed() {
			t.Log(c.Logs())
			logs, _ := filepath.Glob(filepath.Join(cfg.Dir, "*.log")) // the pattern is valid
			keepLogs(t, logs...)
		}
	})
	return &Cluster{Cluster: c, t: t}
}

// keepLogs copies files to a new directory, which go test -artifacts keeps.
func keepLogs(t testing.TB, files ...string) {
	dir, err := os.MkdirTemp(t.ArtifactDir(), "logs")
	check(t, err)
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil { // a process that never started has no log
			check(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), text, 0o600))
		}
	}
}

// Secure gives the nodes a new cluster secret. They then serve only HTTPS, which WaitReady and
// Leader do not speak.
func (c *Cluster) Secure() *Cluster {
	c.t.Helper()
	binary, file := c.Nodes[0].Binary, filepath.Join(c.t.TempDir(), "secret")
	Output(c.t, localcluster.Command(binary, "secret", "new", "--out", file))
	c.CA = Output(c.t, localcluster.Command(binary, "secret", "show", "ca", "--secret-file", file))
	c.AdminToken = Output(c.t, localcluster.Command(binary, "secret", "show", "admin-token", "--secret-file", file))
	for _, n := range c.Nodes {
		n.Args = append(n.Args, "--secret-file", file)
	}
	return c
}

// Start starts all nodes. It does not wait until they are ready.
func (c *Cluster) Start() *Cluster {
	c.t.Helper()
	check(c.t, c.Cluster.Start())
	return c
}

// Addrs returns the host and port of each node's HTTP API.
func (c *Cluster) Addrs() (addrs []string) {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.HTTP)
	}
	return addrs
}

// Await is [localcluster.Poll] with a timeout. It pauses for 200 ms after a failure, because
// its probes start programs or query servers.
func Await(t testing.TB, timeout time.Duration, probe func(context.Context) error, processes ...*localcluster.Process) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	check(t, localcluster.Poll(ctx, processes, func(ctx context.Context) error {
		err := probe(ctx)
		if err != nil {
			time.Sleep(200 * time.Millisecond)
		}
		return err
	}))
}

// NewProcess prepares a process and starts nothing.
func NewProcess(t testing.TB, name string) *localcluster.Process {
	p := &localcluster.Process{Name: name, LogFile: filepath.Join(t.TempDir(), url.PathEscape(name)+".log")}
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			log, _ := os.ReadFile(p.LogFile) // there is none before the first start
			lines := strings.Split(strings.TrimSpace(string(log)), "\n")
			t.Logf("the end of the log of %s:\n%s", name, strings.Join(lines[max(0, len(lines)-25):], "\n"))
			keepLogs(t, p.LogFile)
		}
	})
	return p
}

// StartProcess runs cmd in the background.
func StartProcess(t testing.TB, name string, cmd *exec.Cmd) *localcluster.Process {
	t.Helper()
	p := NewProcess(t, name)
	check(t, p.Start(cmd))
	return p
}

// Output runs a command that must succeed, and returns its trimmed standard output.
func Output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// Build builds rollcall from the checkout at root, and returns the path of the binary.
func Build(t testing.TB, root string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "rollcall")
	Output(t, exec.Command("go", "build", "-C", root, "-o", binary, "./cmd/rollcall"))
	return binary
}

// Checkout extracts a commit of the repository at root, and returns the directory of its files.
func Checkout(t testing.TB, root, commit string) string {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(t.TempDir(), "commit.tar")
	Output(t, exec.Command("git", "-C", root, "archive", "--output", archive, commit))
	Output(t, exec.Command("tar", "-x", "-f", archive, "-C", dir))
	return dir
}

// Port reserves a port on loopback, for TCP and UDP.
func Port(t testing.TB) int {
	t.Helper()
	var ports localcluster.Ports
	port, err := ports.Reserve()
	check(t, err)
	t.Cleanup(ports.Release)
	return port
}

// Addr is Port, but returns the host too.
func Addr(t testing.TB) string {
	t.Helper()
	return localcluster.Loopback(Port(t))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
