package main

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){
		"rollcall": func() { os.Exit(runCommandLine(os.Args[1:], os.Stdout, os.Stderr)) },
	})
}

// TestScripts runs the scripts in testdata/script with the real commands. Each
// script has a node of its own.
func TestScripts(t *testing.T) { runScripts(t, "testdata/script", "") }

// TestSecuredScripts does the same with nodes that have the secret in cluster.secret. $NODE is
// the address of the node, without a scheme.
func TestSecuredScripts(t *testing.T) {
	for _, mode := range []string{"require", "permit"} {
		t.Run(mode, func(t *testing.T) { runScripts(t, "testdata/secured/"+mode, mode) })
	}
}

func runScripts(t *testing.T, dir, secretMode string) {
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup:               func(env *testscript.Env) error { return startNode(env, secretMode) },
		Cmds:                map[string]func(*testscript.TestScript, bool, []string){"await": awaitSuccess, "capture": captureOutput},
	})
}

// captureOutput is the script command capture. It sets an environment variable to
// the part of the last standard output that the group in a pattern matches.
func captureOutput(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture VARIABLE PATTERN")
	}
	match := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout"))
	if len(match) != 2 {
		ts.Fatalf("%s does not match", args[1])
	}
	ts.Setenv(args[0], match[1])
}

// awaitSuccess is the script command await. It repeats a command until it succeeds.
func awaitSuccess(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: await command [argument...]")
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); ; <-tick.C {
		err := ts.Exec(args[0], args[1:]...)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("waited 30 s: %v", err)
		}
	}
}

// startNode starts the node of a script. It has no secret if secretMode is empty.
func startNode(env *testscript.Env, secretMode string) error {
	scheme, security := "http://", node.Security{}
	if secretMode != "" {
		scheme, security = "https://", node.Security{SecretFile: env.WorkDir + "/cluster.secret", SecretMode: secretMode}
		if err := createSecretFile(security.SecretFile, []byte(secret.New())); err != nil {
			return err
		}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n, err := node.Open(node.Config{
		Registry: registry, NodeID: "dev", DataDir: env.WorkDir + "/.node", Version: "test", Security: security,
		HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() { stopped <- n.Run(ctx) }()
	env.Defer(func() {
		cancel()
		<-stopped
	})
	env.Setenv("ROLLCALL_ADDR", scheme+n.HTTPAddr())
	env.Setenv("NODE", n.HTTPAddr())
	env.Setenv("GORACE", "atexit_sleep_ms=20") // under the race detector each of many programs would wait a second
	ready, done := context.WithTimeout(ctx, 30*time.Second)
	defer done()
	return n.Ready(ready)
}

// fakeNode returns the answers that a test gives it, and records the requests.
type fakeNode struct {
	mu      sync.Mutex
	answers map[string]string // by method and path
	asked   []string          // method, path, query and body
}

// startFake starts a node and points the environment at it.
func startFake(t *testing.T, answers map[string]string) *fakeNode {
	t.Helper()
	f := &fakeNode{answers: answers}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	return f
}

func (f *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	what := r.Method + " " + r.URL.EscapedPath()
	f.asked = append(f.asked, strings.TrimSpace(what+" "+r.URL.RawQuery+" "+string(body)))
	answer, ok := f.answers[what]
	if !ok {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(404)
		answer = `{"status":404,"code":"not_found","detail":"nothing is here"}`
	}
	if strings.Contains(answer, `"code":"no_leader"`) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(503)
	}
	_, _ = io.WriteString(w, answer)
}

func (f *fakeNode) requestLines() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.asked
}

// runCLI runs a command line and checks its exit code.
func runCLI(t *testing.T, wantCode int, args ...string) (out, errOut string) {
	t.Helper()
	var o, e bytes.Buffer
	if code := runCommandLine(args, &o, &e); code != wantCode {
		t.Fatalf("rollcall %s: exit code %d, want %d; stderr %q", strings.Join(args, " "), code, wantCode, e.String())
	}
	return o.String(), e.String()
}

func checkLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
