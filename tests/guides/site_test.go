//go:build deploy && linux

// Package guides_test runs the code blocks of the README and docs/guides, and clients that are generated
// from docs/openapi.yaml, against real nodes. It needs Python, Node.js, curl 7.87, jq and dig.
package guides_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/registry/core"
)

// timeout bounds every wait. Nothing takes nearly as long on an idle machine.
const timeout = time.Minute

var (
	root, _  = filepath.Abs("../..")
	rollcall = cmp.Or(os.Getenv("ROLLCALL_E2E_BINARY"), root+"/bin/rollcall")
	python   = cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3")
)

// A site is a namespace of a cluster, and a directory in which shell scripts use it.
type site struct {
	*testing.T
	dir     string
	ns      string
	cluster *clustertest.Cluster
	urls    []string
	dnsPort string // of the first node
	admin   string // a token; empty on a plain node
	token   string // the one that scripts get
}

func newSite(t *testing.T, secured bool) *site {
	s := &site{T: t, dir: t.TempDir(), ns: "default"}
	size, scheme := 1, "http://"
	if secured {
		size, scheme = 3, "https://"
	}
	s.cluster, s.dnsPort = clustertest.New(t, localcluster.Config{Binary: rollcall, Dir: s.dir, Size: size}), strconv.Itoa(clustertest.Port(t))
	if secured {
		s.admin = s.cluster.Secure().AdminToken
		s.write("ca.pem", s.cluster.CA+"\n")
	}
	first := s.cluster.Nodes[0]
	first.Args = append(first.Args, "--dns-addr", "127.0.0.1:"+s.dnsPort, "--dns-namespaces", "default")
	s.cluster.Start()
	for _, node := range s.cluster.Nodes {
		s.urls = append(s.urls, scheme+node.HTTP)
	}
	s.token = s.admin
	for _, url := range s.urls {
		s.await("rollcall healthcheck --addr " + url)
	}
	s.await(fmt.Sprintf(`rollcall cluster status -o json | grep '"rules_level": *%d'`, core.LatestRules))
	return s
}

// inNamespace runs a parallel subtest on the same cluster.
func (s *site) inNamespace(name, ns string, test func(*site)) {
	s.Run(name, func(t *testing.T) {
		t.Parallel()
		sub := *s
		sub.T, sub.dir, sub.ns = t, t.TempDir(), ns
		check(t, os.Symlink(s.dir+"/ca.pem", sub.dir+"/ca.pem"))
		sub.write("scheduler", scheduler)
		test(&sub)
	})
}

// curl returns a command that gets a path from the first node.
func (s *site) curl(path string) string {
	return "curl -fsS " + s.curlFlags() + " '" + s.urls[0] + path + "'"
}

func (s *site) curlFlags() string {
	flags := "--url-query ns=" + s.ns
	if s.admin != "" {
		flags += ` --cacert ca.pem -H "Authorization: Bearer $ROLLCALL_TOKEN"`
	}
	return flags
}

// createToken runs a command that prints a token, unless the node is plain.
func (s *site) createToken(command string) string {
	if s.admin == "" {
		return ""
	}
	return s.await("ROLLCALL_TOKEN=" + s.admin + " " + command)
}

func (s *site) command(script string) *exec.Cmd {
	cmd := localcluster.Command("bash", "-o", "pipefail", "-c", script)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Env, "PATH="+filepath.Dir(rollcall)+":"+os.Getenv("PATH"), "PYTHONPATH="+root+"/clientsdk/python/src",
		"ROLLCALL_ADDR="+strings.Join(s.urls, ","), "ROLLCALL_NS="+s.ns, "ROLLCALL_TOKEN="+s.token)
	return cmd
}

// execute returns the standard output of a script. The first failing command ends it.
func (s *site) execute(script string) (string, error) {
	var stderr strings.Builder
	cmd := s.command("set -e\n" + script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// run executes a script that must succeed.
func (s *site) run(script string) string {
	s.Helper()
	out, err := s.execute(script)
	check(s.T, err)
	return out
}

// await repeats a script until it succeeds.
func (s *site) await(script string) (out string) {
	s.Helper()
	clustertest.Await(s.T, timeout, func(context.Context) (err error) {
		start := time.Now()
		if out, err = s.execute(script); err != nil {
			time.Sleep(time.Since(start)) // attempts start processes, so a busy machine gets fewer
		}
		return err
	}, s.cluster.Processes()...)
	return out
}

// start runs a command in the background, and appends its output to the file "log".
func (s *site) start(command string) *localcluster.Process {
	p := &localcluster.Process{Name: command, LogFile: s.dir + "/log"}
	cmd := s.command("exec " + command)
	check(s.T, p.Start(cmd))
	s.Cleanup(func() {
		if s.Failed() {
			s.Log(p.LogTail())
		}
		p.Stop(timeout)
	})
	return p
}

// awaitExit returns the exit code of a process that ends by itself.
func (s *site) awaitExit(p *localcluster.Process) int {
	s.Helper()
	select {
	case <-p.Done():
	case <-time.After(timeout):
		s.Fatalf("%s is still running", p.Name)
	}
	return p.Stop(timeout)
}

// write creates an executable file.
func (s *site) write(name, text string) {
	// A child that is forked meanwhile would keep the file open, and so make it busy.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	check(s.T, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o700))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
