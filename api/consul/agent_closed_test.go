package consul

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func newClosedAgent(t *testing.T) *Agent {
	fed := &fedAgent{testNode: &testNode{t: t}}
	a, err := NewAgent(Config{Access: fed.testNode}, AgentConfig{
		Name:        "own",
		Local:       fed,
		Link:        fed,
		Reload:      func() error { return nil },
		RefuseWrite: func() error { return wire.NewProblem(wire.CodeForbidden, "closed") },
	})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestClosedPortRefusesANewRoute(t *testing.T) {
	a := newClosedAgent(t)
	a.mux.Handle("GET /v1/agent/inner", http.NotFoundHandler())
	a.outer.Handle("GET /v1/agent/outer", http.NotFoundHandler())

	for _, path := range []string{"/v1/agent/inner", "/v1/agent/outer"} {
		w := httptest.NewRecorder()
		a.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		if w.Code != http.StatusForbidden {
			t.Errorf("%s: got %d, want 403", path, w.Code)
		}
	}
}

func TestEveryExemptionNamesARoute(t *testing.T) {
	a := newClosedAgent(t)
	for pattern := range exemptions {
		method, path, found := strings.Cut(pattern, " ")
		if !found {
			continue
		}

		r := httptest.NewRequest(method, strings.Replace(path, "{name...}", "web", 1), nil)
		if got := a.findPattern(r); got != pattern {
			t.Errorf("got the route %q, want %q", got, pattern)
		}
	}
}
