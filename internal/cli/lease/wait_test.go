package lease

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// serveStates responds to each read of web-1 with the next state, and then repeats the last one. web-0 is always alive.
func serveStates(t *testing.T, states []string) (url string) {
	var reads atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		state := "alive"
		if strings.HasSuffix(r.URL.Path, "/web-1") {
			state = states[min(int(reads.Add(1)), len(states))-1]
		}

		switch epoch, died := strings.CutPrefix(state, "died-"); {
		case died:
			fmt.Fprintf(w, `{"state": "left", "certificate": {"epoch": %s, "cause": "left", "failed": true, "reason": "exit code 1"}}`, epoch)
		case state == "unknown":
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprintf(w, `{"status": 404, "code": %q}`, wire.CodeLeaseNotFound)
		case state == "outage":
			w.WriteHeader(http.StatusBadGateway)
		default:
			fmt.Fprintf(w, `{"state": %q, "epoch": 9}`, state)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestWaitFollowsItsIDs(t *testing.T) {
	for name, tc := range map[string]struct {
		states, flags string
		code          int
		says          string
	}{
		"slow start":       {"unknown draining alive", "--steady 0", exit.Done, "web-0 is alive.\nweb-1 is alive.\n"},
		"earlier death":    {"died-1 died-1 alive", "--steady 1ms", exit.Done, "web-1 is alive."},
		"outage":           {"outage outage alive", "--steady 0 -o json", exit.Done, `"alive"`},
		"cannot start":     {"unknown died-1", "", exit.NotAlive, "web-1 has died: exit code 1"},
		"dies again":       {"died-1 died-2", "", exit.NotAlive, "web-1 has died"},
		"dies once listed": {"alive alive died-9", "--steady 1m", exit.NotAlive, "web-1 has died"},
		"never ready":      {"draining", "--steady 0 --within 3s", exit.NotAlive, "rollcall why web-1"},
		"impossible":       {"alive", "--within 1s", exit.Usage, "less than --within"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := strings.Fields("wait web-0 web-1 --addr " + serveStates(t, strings.Fields(tc.states)) + " " + tc.flags)
			if out, errOut := rollcall.Run(t, tc.code, args...); !strings.Contains(out+errOut, tc.says) {
				t.Errorf("got %q and %q, want %q", out, errOut, tc.says)
			}
		})
	}
}
