package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// serveShortRuns starts an engine whose container "migrate" is gone before anybody can inspect it.
// It runs once for each exit code in the channel.
func serveShortRuns(t *testing.T, codes <-chan int) {
	const event = `{"Type":"container","Action":%q,"TimeNano":%d,"Actor":{"ID":"c1",` +
		`"Attributes":{"name":"migrate","rollcall.enable":"true","exitCode":"%d"}}}` + "\n"

	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header()["Date"] = nil }) // a late one would look like skew
	mux.HandleFunc("/containers/json", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") })
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		for !r.URL.Query().Has("until") && http.NewResponseController(w).Flush() == nil {
			select {
			case code := <-codes:
				fmt.Fprintf(w, event, "start", time.Now().UnixNano(), 0)
				fmt.Fprintf(w, event, "die", time.Now().UnixNano(), code)
			case <-r.Context().Done():
				return
			}
		}
	})

	engine := httptest.NewServer(mux)
	t.Cleanup(engine.Close)
	t.Setenv("DOCKER_HOST", "tcp://"+engine.Listener.Addr().String())
}

func TestTheSuccessOfAContainerEndsItsIncident(t *testing.T) {
	codes := make(chan int, 1)
	serveShortRuns(t, codes)
	server := rollcalltest.New(t)
	cfg := configOf(t, server, "m1")
	cfg.Docker.Enabled = true
	start(t, cfg)

	codes <- 3
	awaitIncident(t, server.Client(), "service migrate is down", "exit code 3")
	codes <- 0
	awaitIncident(t, server.Client())
}
