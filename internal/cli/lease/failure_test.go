package lease

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// A node of an earlier release refuses the parameters that it does not know.
func TestFailureIsAPlainLeaveOnAnOlderNode(t *testing.T) {
	var leaves atomic.Int32
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Query().Has("failed"):
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"status":400,"code":"invalid_request","field":"reason","detail":"not a query parameter of this request"}`)
		case r.Method == http.MethodDelete:
			leaves.Add(1)
			fmt.Fprint(w, `{"id":"x","epoch":5,"cause":"left"}`)
		default:
			fmt.Fprint(w, `{"ns":"default","id":"x","epoch":5,"ttl_ms":60000,"expires_in_ms":60000,"heartbeat_every_ms":20000}`)
		}
	}))
	defer older.Close()
	t.Setenv("ROLLCALL_ADDR", older.URL)
	rollcall.Run(t, 7, "run", "--id", "x", "--", "sh", "-c", "exit 7")
	_, errOut := rollcall.Run(t, 0, "leave", "x", "--epoch", "5", "--failed", "--reason", "crash")
	if leaves.Load() != 2 || !strings.Contains(errOut, "the failure was not recorded") {
		t.Errorf("%d plain leaves, stderr %q", leaves.Load(), errOut)
	}
}
