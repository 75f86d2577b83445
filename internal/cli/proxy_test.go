package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/rollcall/rollcall/api/wire"
)

// TestScriptsBehindProxies gives the scripts in testdata/proxy several proxies to their node. The command
// "refusals N" checks how many requests through them the node has refused since its last call.
func TestScriptsBehindProxies(t *testing.T) {
	list, err := os.ReadFile("../../api/dashboard/testdata/exposed.regexp")
	if err != nil {
		t.Fatal(err)
	}
	exposed := strings.TrimSpace(string(list))

	var refusals atomic.Int64
	proxies := map[string]*pathProxy{
		"LISTED": {exposed: exposed},
		"MIXED":  {exposed: exposed, olderNodes: 4},
		"OLDER":  {exposed: exposed, olderNodes: 5},
		"ADDED":  {exposed: exposed + "|^/v1/(things|describe|receivers)$", olderNodes: 5},
	}
	testscript.Run(t, testscript.Params{
		Dir: "testdata/proxy", RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			err := startNode(env, "")
			for name, p := range proxies {
				env.Setenv(name, p.start(env, &refusals))
			}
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

// pathProxy passes only some paths, to five nodes in turn. One real node plays them all.
type pathProxy struct {
	exposed    string // a regular expression
	olderNodes int64  // how many lack the aliases, as those of 2bfe3d4f do
	turn       atomic.Int64
}

func (p *pathProxy) start(env *testscript.Env, refusals *atomic.Int64) string {
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: env.Getenv("NODE")})
	node.ModifyResponse = func(res *http.Response) error {
		if res.StatusCode >= http.StatusBadRequest {
			refusals.Add(1)
		}
		return nil
	}

	exposed := regexp.MustCompile(p.exposed)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !exposed.MatchString(r.URL.Path):
			http.NotFound(w, r)
		case p.turn.Add(1)%5 < p.olderNodes && strings.HasPrefix(r.URL.Path, wire.PathOverview+"/"):
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusNotFound)
			_ = json.NewEncoder(w).Encode(wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("unknown path %q; the API is described at /openapi.yaml", r.URL.Path)))
		default:
			node.ServeHTTP(w, r)
		}
	}))
	env.Defer(server.Close)
	return server.URL
}
