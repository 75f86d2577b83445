package lease

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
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

// servePorts responds with a lease for each kind of port, whose id says what happens to a connection.
func servePorts(t *testing.T) (url string) {
	// listen hangs up on the first connections, as Docker's proxy does while its container starts.
	listen := func(hangUps int32) int {
		var connections atomic.Int32
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.Config.ConnState = func(conn net.Conn, state http.ConnState) {
			if state == http.StateNew && connections.Add(1) <= hangUps {
				conn.Close()
			}
		}
		server.Start()
		t.Cleanup(server.Close)
		return server.Listener.Addr().(*net.TCPAddr).Port
	}
	ports := map[string]int{"accepts": listen(0), "starts": listen(2), "hangs-up": listen(1000), "portless": 0}

	// The port of a client's connection stays taken, and nothing listens on it.
	client, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", ports["accepts"]))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	ports["refuses"] = client.LocalAddr().(*net.TCPAddr).Port

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := path.Base(r.URL.Path)
		if port, known := ports[id]; known {
			fmt.Fprintf(w, `{"state": "alive", "epoch": 9, "address": "127.0.0.1", "port": %d}`, port)
		} else if id == "dead" { // another instance has its address by now
			fmt.Fprintf(w, `{"state": "left", "address": "127.0.0.1", "port": %d, "certificate": {"cause": "left"}}`, ports["accepts"])
		} else {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprintf(w, `{"status": 404, "code": %q}`, wire.CodeLeaseNotFound)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestWaitNeedsAPortOnlyIfAReplacedInstanceListens(t *testing.T) {
	for args, code := range map[string]int{
		"refuses":                     exit.Done,
		"starts --replaces accepts":   exit.Done,
		"portless --replaces accepts": exit.Done,
		"refuses --replaces refuses --replaces portless --replaces dead --replaces unknown": exit.Done,

		"refuses --replaces dead --replaces accepts --replaces refuses --within 3s": exit.NotAlive,
		"hangs-up --replaces accepts --within 3s":                                   exit.NotAlive,
	} {
		t.Run(args, func(t *testing.T) {
			t.Parallel()
			_, errOut := rollcall.Run(t, code, strings.Fields("wait --steady 0 --addr "+servePorts(t)+" "+args)...)
			if code != exit.Done && !strings.Contains(errOut, "has not listened on 127.0.0.1:") {
				t.Errorf("the error does not name the port: %s", errOut)
			}
		})
	}
}
