package command

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
)

// boundNode is a node on which the text of a token lists its namespaces. The token "all" has no bindings.
type boundNode struct {
	requests []string
	implicit int // how many had apipath.HeaderImplicitNS
}

func (n *boundNode) RoundTrip(req *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(req.Body)
	n.requests = append(n.requests, req.URL.RequestURI()+" "+string(body))
	n.implicit += len(req.Header.Values(apipath.HeaderImplicitNS))

	w, token := httptest.NewRecorder(), req.Header.Get("Authorization")
	if token != "all" && req.URL.Path != wire.PathAccess && token != req.URL.Query().Get("ns") {
		w.WriteHeader(http.StatusForbidden)
		_ = json.NewEncoder(w).Encode(wire.Problem{Code: wire.CodeForbidden, Subcode: wire.SubcodeBoundToNamespaces, Namespaces: token})
	}
	return w.Result(), nil
}

func TestNamespaceChoice(t *testing.T) {
	for name, c := range map[string]struct{ calls, want []string }{
		"an unbound token costs no request": {[]string{"all /v1/alive"}, []string{"/v1/alive x"}},
		"only the first write is marked":    {[]string{"all /v1/heartbeats", "all /v1/heartbeats"}, []string{"/v1/heartbeats x", "/v1/heartbeats x"}},
		"only the first request is refused": {
			[]string{"shop /v1/alive", "shop /v1/locks?q=a%20b", "shop /v1/access"},
			[]string{"/v1/alive x", "/v1/alive?ns=shop x", "/v1/locks?ns=shop&q=a%20b x", "/v1/access x"},
		},
		"several namespaces give no choice": {[]string{"bank,shop /v1/alive"}, []string{"/v1/alive x"}},
		"another namespace stays":           {[]string{"shop /v1/alive?ns=bank"}, []string{"/v1/alive?ns=bank x"}},
		"a new token moves no work":         {[]string{"all /v1/alive", "shop /v1/alive"}, []string{"/v1/alive x", "/v1/alive x"}},
		"a command moves once": {
			[]string{"shop /v1/alive", "bank /v1/alive"},
			[]string{"/v1/alive x", "/v1/alive?ns=shop x", "/v1/alive?ns=shop x"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			node := new(boundNode)
			transport := new(namespaceChoice).wrap(node)
			for _, call := range c.calls {
				token, target, _ := strings.Cut(call, " ")
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://node"+target, strings.NewReader("x"))
				req.Header.Set("Authorization", token)

				res, err := transport.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				if body, _ := io.ReadAll(res.Body); res.StatusCode == http.StatusForbidden && !json.Valid(body) {
					t.Errorf("the refusal has the body %q", body)
				}
				res.Body.Close()
			}

			if named := strings.Contains(c.calls[0], "ns="); node.implicit > 1 || named != (node.implicit == 0) {
				t.Errorf("%d requests say that their namespace is implicit", node.implicit)
			}
			if !slices.Equal(node.requests, c.want) {
				t.Errorf("got %q, want %q", node.requests, c.want)
			}
		})
	}
}
