package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// runAgainstRefusal runs a command against a node that refuses all requests with one problem, and returns its messages.
func runAgainstRefusal(t *testing.T, line string, problem wire.Problem) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(problem.Code.Status())
		_ = json.NewEncoder(w).Encode(problem)
	}))
	defer server.Close()
	t.Setenv("ROLLCALL_ADDR", server.URL)

	var messages strings.Builder
	rollcall.Exec(strings.Fields(line), io.Discard, &messages)
	return messages.String()
}

func TestCommandsReadSubcodes(t *testing.T) {
	for name, c := range map[string]struct {
		line    string
		problem wire.Problem
		want    string // in the messages
	}{
		"namespace": {
			line:    "services",
			problem: wire.Problem{Code: wire.CodeForbidden, Subcode: wire.SubcodeBoundToNamespaces, Namespaces: "shop"},
			want:    "--ns shop",
		},
		"lock": {
			line:    "lock job -- true",
			problem: wire.Problem{Code: wire.CodeForbidden, Subcode: wire.SubcodeBoundToIDs},
			want:    "create a token with --id 'job:*'",
		},
		"ping key": {
			line:    "ping-key list",
			problem: wire.Problem{Code: wire.CodeForbidden, Subcode: wire.SubcodeMissingPermission},
			want:    "also covers ping keys",
		},
		"invalid expectation": {
			line:    "expect lock a b",
			problem: wire.Problem{Code: wire.CodeInvalidRequest, Field: "expectations[1].subject", Detail: "expectations[1]: subject: other words"},
			want:    `lock "b": other words`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := runAgainstRefusal(t, c.line, c.problem); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %q in it", got, c.want)
			}
		})
	}
}
