package cli

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/lockname"
)

// refusingNode refuses all requests with one problem, and records them.
type refusingNode struct {
	problem wire.Problem
	blocked string // a path that a proxy in front of the node does not pass

	mu       sync.Mutex // guards requests
	requests strings.Builder
}

func (n *refusingNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == n.blocked {
		http.NotFound(w, r)
		return
	}

	body, _ := io.ReadAll(r.Body)
	n.mu.Lock()
	n.requests.WriteString(r.URL.RequestURI() + " " + string(body) + "\n")
	n.mu.Unlock()

	w.Header().Set("Content-Type", wire.TypeProblem)
	w.WriteHeader(n.problem.Code.Status())
	_ = json.NewEncoder(w).Encode(n.problem)
}

// run runs a command against the node, and returns its messages and its requests.
func (n *refusingNode) run(t *testing.T, line string) string {
	server := httptest.NewServer(n)
	t.Setenv("ROLLCALL_ADDR", server.URL)

	var messages strings.Builder
	rollcall.Exec(strings.Fields(line), io.Discard, &messages)

	server.Close() // waits for the handlers
	return messages.String() + n.requests.String()
}

func TestCommandsReadSubcodes(t *testing.T) {
	for name, c := range map[string]struct {
		line    string
		problem wire.Problem
		want    string // in the messages or the requests
	}{
		"namespace": {
			line: "services",
			problem: wire.Problem{
				Code: wire.CodeForbidden, Subcode: wire.SubcodeBoundToNamespaces, Namespaces: "shop",
				Detail: `token a is bound to the namespaces shop: use another token for "default"`,
			},
			want: "--ns shop",
		},
		"lock": {
			line: "lock job -- true",
			problem: wire.Problem{
				Code: wire.CodeForbidden, Subcode: wire.SubcodeBoundToIDs,
				Detail: `token a is bound to the ids web: use another token for "job:1"`,
			},
			want: "create a token with --id 'job:*'",
		},
		"ping key": {
			line: "ping-key list",
			problem: wire.Problem{
				Code: wire.CodeForbidden, Subcode: wire.SubcodeMissingPermission,
				Detail: "token a has the role reader, which does not grant ticket-key:admin: use a token of the role admin",
			},
			want: "also covers ping keys",
		},
		"planned silence": {
			line: "silence web --for 1h --schedule @daily",
			problem: wire.Problem{
				Code: wire.CodeInvalidRequest, Subcode: wire.SubcodeUnknownField, Field: "schedule",
				Detail: `"schedule" is not a field of this body`,
			},
			want: "too old for planned silences",
		},
		"lock name": {
			line: "expect lock orders/7",
			problem: wire.Problem{
				Code: wire.CodeInvalidRequest, Subcode: wire.SubcodeUnknownField, Field: "expectations[0].lock_name",
				Detail: `expectations[0]: "lock_name" is not a field of this body`,
			},
			want: `"name":"` + lockname.Key("orders/7") + `"}}]`,
		},
		"invalid expectation": {
			line: "expect lock a b",
			problem: wire.Problem{
				Code: wire.CodeInvalidRequest, Field: "expectations[1].subject",
				Detail: "expectations[1]: subject: other words",
			},
			want: `lock "b": other words`,
		},
	} {
		older := c.problem
		older.Subcode = ""
		older.Namespaces = ""

		reworded := c.problem
		reworded.Detail = "other words"

		for node, problem := range map[string]wire.Problem{"older": older, "reworded": reworded} {
			t.Run(name+"/"+node, func(t *testing.T) {
				n := refusingNode{problem: problem}
				if got := n.run(t, c.line); !strings.Contains(got, c.want) {
					t.Errorf("got %s, want %q in it", got, c.want)
				}
			})
		}
	}
}

func TestSilenceNamesALockByItsKeyForAnOlderNode(t *testing.T) {
	n := refusingNode{problem: wire.Problem{
		Code: wire.CodeInvalidRequest, Field: "name",
		Detail: "name: want [A-Za-z0-9._~:@+|='#-]{1,128}, but not . or ..",
	}}

	want := lockname.Key("orders/7")
	if got := n.run(t, "silence orders/7 --for 1h"); !strings.Contains(got, want) {
		t.Errorf("got %s, want a request with %q", got, want)
	}
}

func TestUnknownAliasLeavesTheErrorOfTheProxy(t *testing.T) {
	for name, problem := range map[string]wire.Problem{
		"older":    {Code: wire.CodeNotFound, Detail: `unknown path "/v1/overview/things"; the API is described at /openapi.yaml`},
		"reworded": {Code: wire.CodeNotFound, Detail: "other words", Subcode: wire.SubcodeUnknownPath},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(&refusingNode{problem: problem, blocked: wire.PathThings})
			defer server.Close()

			client, err := command.NewClient(clientsdk.Config{Endpoints: []string{server.URL}})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			_, _, err = client.Call(t.Context(), command.Request{Path: wire.PathThings})
			if !errors.As(err, new(*clientsdk.StatusError)) {
				t.Errorf("got %v, want the error of the proxy", err)
			}
		})
	}
}
