//go:build linux

package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// newFleetWithNode returns a fleet with one node, which answers as given.
func newFleetWithNode(t *testing.T, node http.HandlerFunc) *fleet {
	t.Helper()
	server := httptest.NewServer(node)
	t.Cleanup(server.Close)
	f := newFleet(newLedger(), []string{server.URL}, 0)
	t.Cleanup(f.web.CloseIdleConnections)
	return f
}

// writeAnswer answers with a status and a JSON body.
func writeAnswer(t *testing.T, w http.ResponseWriter, status int, body any) {
	t.Helper()
	w.WriteHeader(status)
	if err := json.NewEncoder(w).Encode(body); err != nil {
		t.Error(err)
	}
}

// newFleetWithoutNode returns a fleet for tests that send no request.
func newFleetWithoutNode(t *testing.T) *fleet {
	t.Helper()
	return newFleetWithNode(t, func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("asked %s %s", r.Method, r.URL)
		writeAnswer(t, w, http.StatusTeapot, wire.Problem{})
	})
}

// checkFindings fails unless the findings since the last call have exactly these kinds.
func checkFindings(t *testing.T, f *fleet, name string, want ...kind) {
	t.Helper()
	got := f.ledger.takeTally().findings
	if len(got) != len(want) {
		t.Errorf("%s: found %v, want %v", name, got, want)
		return
	}
	for i := range got {
		if got[i].kind != want[i] {
			t.Errorf("%s: found %v, want %v", name, got, want)
		}
	}
}
