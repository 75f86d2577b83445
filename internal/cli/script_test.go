package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var rollcall = clitest.CLI(func() *cobra.Command { return NewRoot("dev") })

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"rollcall": runInScript})
}

// runInScript is the program of the scripts. After "env TERMINAL=1", its standard error passes for a terminal.
func runInScript() {
	var stderr io.Writer = os.Stderr
	if os.Getenv("TERMINAL") != "" {
		var err error
		if stderr, err = clitest.AsTerminal(os.Stderr); err != nil {
			panic(err)
		}
	}
	os.Exit(Run("", os.Args[1:], os.Stdout, stderr))
}

// TestScripts runs the scripts in testdata/script with the real commands. Each
// script has a node of its own.
func TestScripts(t *testing.T) {
	// Under nohup the scripts would inherit an ignored SIGHUP. They do not inherit a handler.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(hangups) })
	runScripts(t, "testdata/script", "")
}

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
		Setup: func(env *testscript.Env) error {
			env.Values[testKey{}] = env.T()
			return startNode(env, secretMode)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await":   awaitSuccess,
			"capture": captureOutput,
			"need":    needPrograms,
			"offers":  awaitCompletion,
		},
	})
}

// needPrograms is the script command need, which calls testenv.NeedPrograms.
func needPrograms(ts *testscript.TestScript, _ bool, programs []string) {
	testenv.NeedPrograms(ts.Value(testKey{}).(testing.TB), programs...)
}

// testKey is the key of a script's own test among its values.
type testKey struct{}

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
	retry(ts, func() error { return ts.Exec(args[0], args[1:]...) })
}

// awaitCompletion is the script command offers. It asks for the completions of some words until
// one matches a pattern: a completion gives up after a second, which a busy machine can take.
func awaitCompletion(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: offers PATTERN WORD...")
	}
	pattern := regexp.MustCompile("(?m)" + args[0])

	retry(ts, func() error {
		ts.Check(ts.Exec("rollcall", append([]string{"__complete"}, args[1:]...)...))
		if !pattern.MatchString(ts.ReadFile("stdout")) {
			return fmt.Errorf("no completion matches %s", args[0])
		}
		return nil
	})
}

// retry repeats an attempt until it succeeds. Each attempt starts a process, so the pauses grow.
func retry(ts *testscript.TestScript, attempt func() error) {
	deadline := time.Now().Add(30 * time.Second)
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("waited 30 s: %v", err)
		}
		time.Sleep(pause)
	}
}

// startNode starts the node of a script. It has no secret if secretMode is empty, and is insecure
// if the script has a file of that name.
func startNode(env *testscript.Env, secretMode string) error {
	_, missing := os.Stat(env.WorkDir + "/insecure")
	scheme, security := "http://", config.Security{Insecure: missing == nil}
	if secretMode != "" {
		scheme, security = "https://", config.Security{SecretFile: env.WorkDir + "/cluster.secret", SecretMode: secretMode}
		if err := os.WriteFile(security.SecretFile, []byte(secret.New()), 0o600); err != nil {
			return err
		}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n, err := node.Open(config.Config{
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
	env.Setenv("LINK", startLink(env, scheme+n.HTTPAddr()))
	env.Setenv("GORACE", "atexit_sleep_ms=20") // under the race detector each of many programs would wait a second
	ready, done := context.WithTimeout(ctx, 30*time.Second)
	defer done()
	return n.Ready(ready)
}

// newSilentProxy returns a proxy that adds no header, so that a node without a secret serves it.
func newSilentProxy(target *url.URL) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
}

// startLink returns the URL of a proxy to a node. It breaks every request while the file cut exists.
func startLink(env *testscript.Env, node string) string {
	target, _ := url.Parse(node)
	proxy := newSilentProxy(target)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := os.Stat(env.WorkDir + "/cut"); err == nil {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	env.Defer(link.Close)
	return link.URL
}

// The receiver fails, redirects and confirms the first event, and refuses all others.
func TestHookPostsEventsAndKeepsSecrets(t *testing.T) {
	var (
		mu  sync.Mutex
		got []string
	)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var e struct {
			wire.Event
			Text string
		}
		if err := json.NewDecoder(r.Body).Decode(&e); err != nil || e.Text == "" {
			t.Errorf("event %+v: %v", e, err)
		}
		if key := r.Header.Get("Idempotency-Key"); !strings.Contains(key, fmt.Sprint(e.Revision)) {
			t.Errorf("Idempotency-Key is %q", key)
		}
		got = append(got, strings.TrimSpace(r.RequestURI+"  "+e.Type+"  "+r.Header.Get("Authorization")))
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader([]int{500, 302, 200, 404}[min(len(got), 4)-1])
		fmt.Fprint(w, r.RequestURI)
	}))
	t.Cleanup(func() { // after the script, which runs in parallel
		receiver.Close()
		const first, second = "/hush?k=hush  registered", "/hush?k=hush  evicted"
		clitest.CheckLines(t, got, first, first, first, second, second, second, "/  evicted  Basic dTpodXNo")
	})
	testscript.Run(t, testscript.Params{
		Files: []string{"testdata/hook_post.txtar"},
		Cmds:  map[string]func(*testscript.TestScript, bool, []string){"capture": captureOutput},
		Setup: func(env *testscript.Env) error {
			env.Setenv("RECEIVER", receiver.Listener.Addr().String())
			return startNode(env, "require")
		},
	})
}
