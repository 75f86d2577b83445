package query

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

var rollcall = clitest.Of(Commands)

// TestAliveJoinsPagesIntoOneBody also checks that the body has exactly the
// fields that the node sent: leases of the past have no seq and no timing.
func TestAliveJoinsPagesIntoOneBody(t *testing.T) {
	pages := map[string]string{
		"":  `{"revision":7,"count":1,"alive":[{"id":"web-1","epoch":4}],"next_cursor":"b"}`,
		"b": `{"revision":9,"count":2,"alive":[{"id":"web-2","epoch":5},{"id":"web-3","epoch":6}],"next_cursor":"c"}`,
		"c": `{"revision":9,"count":0,"alive":[]}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, pages[r.URL.Query().Get("cursor")])
	}))
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	out, _ := rollcall.Run(t, 0, "alive", "-o", "json")
	want := `{"revision":7,"count":3,"alive":[{"id":"web-1","epoch":4},{"id":"web-2","epoch":5},{"id":"web-3","epoch":6}]}` + "\n"
	if out != want {
		t.Errorf("got %s, want %s", out, want)
	}
	if out, _ := rollcall.Run(t, 0, "alive", "-o", "json", "--limit", "1"); out != pages[""]+"\n" {
		t.Errorf("one page: %s", out)
	}
}

// TestAliveSkipsEmptyPages: a page is empty if no lease in it matches the filter.
func TestAliveSkipsEmptyPages(t *testing.T) {
	pages := map[string]string{
		"/v1/alive":      `{"revision":5,"count":0,"alive":[],"next_cursor":"b"}`,
		"/v1/alive?b":    `{"revision":6,"count":0,"alive":[]}`,
		"/v1/services":   `{"services":[],"next_cursor":"b"}`,
		"/v1/services?b": `{"services":[]}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := r.URL.Path
		if cursor := r.URL.Query().Get("cursor"); cursor != "" {
			page += "?" + cursor
		}
		_, _ = io.WriteString(w, pages[page])
	}))
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	if out, _ := rollcall.Run(t, exit.NotAlive, "alive", "-o", "json"); out != `{"revision":5,"count":0,"alive":[]}`+"\n" {
		t.Errorf("alive: %s", out)
	}
	if out, _ := rollcall.Run(t, exit.Done, "services", "-o", "json"); out != `{"services":[]}`+"\n" {
		t.Errorf("services: %s", out)
	}
}

// TestStaleAnswerGetsAWarning: a node that is cut off from the leader answers like any other.
func TestStaleAnswerGetsAWarning(t *testing.T) {
	staleness := ""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, "n2")
		w.Header().Set(wire.HeaderStaleness, staleness)
		answer := `{"alive":[{"id":"web-1"}],"services":[],"events":[{"type":"registered"}],"id":"web-1","state":"alive"}`
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	for _, command := range [][]string{{"alive"}, {"services"}, {"why", "web-1"}, {"history", "web-1"}} {
		for age, want := range map[string]string{
			"40":    "",
			"11200": "rollcall: this may be out of date: n2 last heard from the leader 11s ago\n",
		} {
			staleness = age
			if _, said := rollcall.Run(t, exit.Done, command...); said != want {
				t.Errorf("%v, %s ms old: said %q, want %q", command, age, said, want)
			}
		}
	}
}

// TestAliveAtExplainsCompacted: the message must not mention a revision,
// which a user who asks for a time does not know.
func TestAliveAtExplainsCompacted(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusGone)
		_, _ = io.WriteString(w, `{"status":410,"code":"compacted","detail":"events after revision 17 are no longer all kept"}`)
	}))
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	if _, said := rollcall.Run(t, exit.Failed, "alive", "--at", "48h"); !strings.Contains(said, "no longer has the events of that time") || strings.Contains(said, "17") {
		t.Errorf("said %q", said)
	}
}
