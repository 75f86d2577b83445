package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"
)

func startFrozenNode(t *testing.T) string {
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(node.Close)
	return node.URL
}

// undecided returns a connection whose token may choose the namespace.
func undecided(endpoints ...string) *Connection {
	return &Connection{Addr: endpoints, NS: "default", Timeout: time.Minute, choice: new(namespaceChoice)}
}

func TestLearnNamespacePassesAFrozenNode(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"token":{"namespaces":["shop"]}}`)
	}))
	defer node.Close()

	c := undecided(startFrozenNode(t), node.URL)
	if !c.LearnNamespace(t.Context()) || !slices.Contains(c.Environ(), "ROLLCALL_NS=shop") {
		t.Errorf("got the namespace %s, want ROLLCALL_NS=shop in the environment", c.Namespace())
	}
}

func TestLearnNamespaceGivesUpOnAFrozenCluster(t *testing.T) {
	t.Setenv("ROLLCALL_NS", "")
	c := undecided(startFrozenNode(t), startFrozenNode(t))

	began := time.Now()
	if c.LearnNamespace(t.Context()) || slices.Contains(c.Environ(), "ROLLCALL_NS=default") {
		t.Error("got the namespace default, want none")
	}
	if took := time.Since(began); took > c.Timeout/2 {
		t.Errorf("took %v, want about %v", took, learnTimeout)
	}
}
