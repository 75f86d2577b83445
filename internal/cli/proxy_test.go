package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestScriptsBehindAProxy gives the scripts in testdata/proxy a proxy to their node. The command
// "refusals N" checks how many requests through it the node has refused since its last call.
func TestScriptsBehindAProxy(t *testing.T) {
	list, err := os.ReadFile("../../api/dashboard/testdata/exposed.regexp")
	if err != nil {
		t.Fatal(err)
	}
	exposed := regexp.MustCompile(strings.TrimSpace(string(list)))

	var refusals atomic.Int64
	testscript.Run(t, testscript.Params{
		Dir: "testdata/proxy", RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			err := startNode(env, "")
			env.Setenv("PROXY", startPathProxy(env, exposed, &refusals))
			return err
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await": awaitSuccess,
			"refusals": func(ts *testscript.TestScript, _ bool, args []string) {
				if got := fmt.Sprint(refusals.Swap(0)); got != args[0] {
					ts.Fatalf("the node has refused %s requests", got)
				}
			},
		},
	})
}

// startPathProxy starts a proxy that passes only the exposed paths, and returns its URL.
func startPathProxy(env *testscript.Env, exposed *regexp.Regexp, refusals *atomic.Int64) string {
	node := newSilentProxy(&url.URL{Scheme: "http", Host: env.Getenv("NODE")})
	node.ModifyResponse = func(res *http.Response) error {
		if res.StatusCode >= http.StatusBadRequest {
			refusals.Add(1)
		}
		return nil
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !exposed.MatchString(r.URL.Path) {
			http.NotFound(w, r)
			return
		}
		node.ServeHTTP(w, r)
	}))
	env.Defer(server.Close)
	return server.URL
}
