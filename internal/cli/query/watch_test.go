package query

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const aliveLease = `{"id":"web-1","service":"web","address":"10.0.0.5","port":8080,"state":"alive","epoch":4,"ttl_ms":10000,"expires_in_ms":7000,` +
	`"granted_at":"2026-11-22T10:00:00Z","renewed_at":"2026-11-22T10:00:00Z"}`

// changes are the events of a stream: a snapshot in two parts, an update, a
// take-over, an end, a compaction, and the snapshot after it.
var changes = []string{
	`event: snapshot` + "\n" + `data: {"revision":7,"type":"snapshot","leases":[` + aliveLease + `],"more":true}`,
	"id: 7\n" + `event: snapshot` + "\n" + `data: {"revision":7,"type":"snapshot","leases":[],"more":false}`,
	"id: 8\n" + `event: updated` + "\n" + `data: {"revision":8,"type":"updated","ns":"default","id":"web-1","service":"web","epoch":4,` +
		`"at":"2026-11-22T10:00:08Z","lease":` + strings.Replace(aliveLease, `"port":8080`, `"port":80,"tags":["v2","\u001b[31m"],"meta":{"b":"2","a":"1"}`, 1) + `}`,
	"id: 10\n" + `event: expired` + "\n" + `data: {"revision":10,"type":"expired","ns":"default","id":"web-1","service":"web","epoch":4,` +
		`"at":"2026-11-22T10:00:20Z","certificate":{"cause":"expired","epoch":4,"judge":"n1","last_seq":3,"last_renewal_age_ms":10102,"ttl_ms":10000,"overdue_ms":102,"judge_stall_ms":450}}`,
}

// serveStream serves watches: all of changes, and then nothing more.
func serveStream(t *testing.T, streams ...[]string) *atomic.Int64 {
	t.Helper()
	var asked atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case wire.PathWatch:
			w.Header().Set("Content-Type", wire.TypeEvents)
			n := min(int(asked.Add(1)), len(streams))
			for _, change := range streams[n-1] {
				fmt.Fprintf(w, "%s\n\n", change)
			}
			_ = http.NewResponseController(w).Flush()
			if n == len(streams) {
				<-r.Context().Done()
			}
		case wire.PathAlive:
			_, _ = io.WriteString(w, `{"revision":8,"count":1,"alive":[`+aliveLease+`]}`)
		}
	}))
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	return &asked
}

func TestWatchPrintsSentences(t *testing.T) {
	serveStream(t, changes)
	out, errOut := runUntil(t, "ended", "watch", "web")
	want := `1 alive
  alive  web-1  web  10.0.0.5:8080
2026-11-22 10:00:08.000 UTC  updated     web-1  web  address 10.0.0.5:80 (was 10.0.0.5:8080), tags v2 ` + "\uFFFD" + `[31m (was none), meta a=1 b=2 (was none)
2026-11-22 10:00:20.000 UTC  expired     web-1  web  last renewed 10s before, with seq 3; TTL 10s, ended 102ms late by n1, which had stalled for 450ms
`
	if out != want || errOut != "" {
		t.Errorf("stdout:\n%s\nwant:\n%s\nstderr %q", out, want, errOut)
	}
}

func TestWatchPrintsJSONLines(t *testing.T) {
	serveStream(t, changes)
	out, _ := runUntil(t, `"revision":10`, "watch", "-o", "json")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != len(changes) || !strings.HasPrefix(lines[0], `{"revision":7,"type":"snapshot","leases":[{`) ||
		!strings.HasPrefix(lines[3], `{"revision":10,"type":"expired","ns":"default","id":"web-1"`) {
		t.Errorf("stdout:\n%s", out)
	}
}

func TestWatchReportsThatItBeginsAgain(t *testing.T) {
	lost := []string{changes[0], changes[1], `event: error` + "\n" + `data: {"status":410,"code":"compacted","oldest_revision":9}`}
	asked := serveStream(t, lost, changes)
	_, errOut := runUntil(t, "ended", "watch")
	if !strings.Contains(errOut, "starts over") || asked.Load() != 2 {
		t.Errorf("stderr %q after %d streams", errOut, asked.Load())
	}
}

func TestWatchFailsIfNoNodeAnswers(t *testing.T) {
	t.Setenv("ROLLCALL_ADDR", "127.0.0.1:1")
	if _, errOut := rollcall.Run(t, exit.Failed, "watch"); !strings.Contains(errOut, "Is a node running?") {
		t.Errorf("stderr %q", errOut)
	}
}

func TestAliveWatchPrintsTheTableAndThenLines(t *testing.T) {
	serveStream(t, changes)
	out, _ := runUntil(t, "ended", "alive", "web", "--watch")
	if !strings.HasPrefix(out, "ID     SERVICE") || strings.Count(out, "\n") != 4 || !strings.Contains(out, "expired     web-1") {
		t.Errorf("stdout:\n%s", out)
	}
}

func TestAliveWatchDrawsOnATerminal(t *testing.T) {
	serveStream(t, changes)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var c aliveCommand
	cmd := newAliveCmd()
	cmd.SetContext(ctx)
	cmd.SetOut(&stopWriter{text: "web-1", end: cancel})
	cmd.SetErr(io.Discard)
	r, err := command.NewClient(clientsdk.ConfigFromEnv())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := c.keepDrawingLeases(cmd, r, clientsdk.WatchQuery{}, url.Values{}); err != nil {
		t.Fatal(err)
	}
	if out := cmd.OutOrStdout().(*stopWriter).String(); !strings.HasPrefix(out, render.ClearScreen+"ID ") {
		t.Errorf("drawn %q", out)
	}
}

func TestAliveAtRequestsThePast(t *testing.T) {
	f := clitest.StartFake(t, map[string]string{"GET /v1/alive": `{"revision":7,"count":1,"alive":[` + aliveLease + `]}`})
	out, _ := rollcall.Run(t, 0, "alive", "web", "--at", "2026-11-22T11:00:00+01:00")
	if !strings.HasPrefix(out, "ID     SERVICE  ADDRESS        STATE  GRANTED") {
		t.Errorf("stdout:\n%s", out)
	}
	out, _ = rollcall.Run(t, 0, "alive", "--at-revision", "7", "--flapping=false", "-o", "wide")
	if !strings.HasPrefix(out, "as of revision 7\n\nID     SERVICE  ADDRESS        STATE  EPOCH  GRANTED") {
		t.Errorf("wide stdout:\n%s", out)
	}

	const fields = "fields=id%2Cservice%2Caddress%2Cport%2Cstate%2Cheld_reason%2Cepoch%2Ctags%2Cowner%2Cgranted_at"
	clitest.CheckLines(t, f.RequestLines(),
		"GET /v1/alive at=2026-11-22T10%3A00%3A00Z&"+fields+"&limit=1000&service=web",
		"GET /v1/alive at_revision=7&"+fields+"&flapping=false&limit=1000")
}

func TestDescribeEvent(t *testing.T) {
	lease := &wire.Lease{ID: "web-1", State: "held", HeldReason: "mass expiry", Address: "10.0.0.5", Port: 80, TTLMS: 10_000, Tags: []string{"v2"}}
	for _, test := range []struct {
		event      wire.Event
		want, wide string
	}{
		{
			wire.Event{Type: "registered", Lease: lease},
			"TTL 10s at 10.0.0.5:80, tags v2", "epoch 5, TTL 10s at 10.0.0.5:80, tags v2",
		},
		{
			wire.Event{Type: "replaced", Lease: lease, Certificate: &wire.Certificate{Epoch: 4}},
			"a newer registration took over at 10.0.0.5:80", "epoch 5 took over from epoch 4 at 10.0.0.5:80",
		},
		{wire.Event{Type: "draining", Lease: lease}, "it should get no new work", "epoch 5 should get no new work"},
		{
			wire.Event{Type: "held", Lease: lease},
			"it is held although its TTL has passed: mass expiry", "epoch 5 is held although its TTL has passed: mass expiry",
		},
		{wire.Event{Type: "released", Lease: lease}, "it is no longer held", "epoch 5 is no longer held"},
		{
			wire.Event{Type: "left", Certificate: &wire.Certificate{Epoch: 5, Cause: "left", LastSeq: 2, LastRenewalAgeMS: 1_200}},
			"last renewed 1.2s before, with seq 2", "epoch 5, last renewed 1.2s before, with seq 2",
		},
		{
			wire.Event{Type: "evicted", Certificate: &wire.Certificate{Epoch: 5, Cause: "evicted", LastRenewalAgeMS: 300}},
			"registered 300ms before, never renewed", "epoch 5, registered 300ms before, never renewed",
		},
		{
			wire.Event{Type: "updated", Lease: lease, LeavesFilter: true},
			"TTL 10s at 10.0.0.5:80, tags v2, which no longer matches the filter",
			"epoch 5, TTL 10s at 10.0.0.5:80, tags v2, which no longer matches the filter",
		},
		{wire.Event{Type: "unheard of"}, "", ""},
	} {
		e := test.event
		e.Epoch, e.Revision, e.ID = 5, 6, "web-1"
		start := render.Time(e.At) + "  " + fmt.Sprintf("%-10s", e.Type) + "  web-1"
		if got := (&changePrinter{}).eventLine(&e); got != joinColumns(start, test.want) {
			t.Errorf("got %q, want %q", got, joinColumns(start, test.want))
		}
		if got := (&changePrinter{wide: true}).eventLine(&e); got != joinColumns(start, joinPhrases(test.wide, "revision 6")) {
			t.Errorf("wide: got %q, want %q", got, joinColumns(start, joinPhrases(test.wide, "revision 6")))
		}
	}
}

// Another cluster answers at the same address: it does not know the id, and has not
// reached the revision of the last answer.
func TestWhyWatchReportsAClusterFoundedAnew(t *testing.T) {
	refuse := func(w http.ResponseWriter, code wire.Code) {
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(code.Status())
		_ = json.NewEncoder(w).Encode(wire.NewProblem(code, "as the test says"))
	}
	var asked atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		after := r.URL.Query().Has("after")
		w.Header().Set(wire.HeaderRevision, "1")
		w.Header().Set(wire.HeaderStaleness, "0")
		switch {
		case r.URL.Path == wire.PathWatch && after:
			refuse(w, wire.CodeTooStale)
		case r.URL.Path == wire.PathWatch:
			w.Header().Set("Content-Type", wire.TypeEvents)
			_, _ = io.WriteString(w, "id: 1\nevent: snapshot\ndata: {\"revision\":1,\"type\":\"snapshot\",\"leases\":[]}\n\n")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case r.URL.Path == wire.PathLeases+"/web-1" && asked.Add(1) == 1:
			w.Header().Set(wire.HeaderRevision, "8")
			_, _ = io.WriteString(w, aliveLease)
		case r.URL.Path == wire.PathLeases+"/web-1":
			refuse(w, wire.CodeLeaseNotFound)
		}
	}))
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	_, errOut := runUntil(t, "The cluster no longer knows web-1.", "why", "web-1", "--watch")
	if !strings.Contains(errOut, "or was bootstrapped again") {
		t.Errorf("stderr %q", errOut)
	}
}

// stopWriter is a writer that calls end when a text has been written.
type stopWriter struct {
	bytes.Buffer
	text string
	end  func()
}

func (u *stopWriter) Write(b []byte) (int, error) {
	n, err := u.Buffer.Write(b)
	if strings.Contains(u.String(), u.text) {
		u.end()
	}
	return n, err
}

// runUntil runs a command line until it has printed a text, as with Ctrl-C
// then.
func runUntil(t *testing.T, text string, args ...string) (out, errOut string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	o, e := &stopWriter{text: text, end: cancel}, new(bytes.Buffer)
	root := rollcall()
	root.SetArgs(args)
	root.SetOut(o)
	root.SetErr(e)
	if err := root.ExecuteContext(ctx); err != nil {
		t.Fatalf("rollcall %s: %v", strings.Join(args, " "), err)
	}
	if !strings.Contains(o.String(), text) {
		t.Fatalf("rollcall %s never printed %q:\n%s", strings.Join(args, " "), text, o)
	}
	return o.String(), e.String()
}

func TestWatchesSayWhyTheyAreRefused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.PathWatch {
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusTooManyRequests)
			_, _ = io.WriteString(w, `{"code":"quota_exceeded","detail":"raise --namespace-watches","retryable":true}`)
		}
	}))
	defer server.Close()
	t.Setenv("ROLLCALL_ADDR", server.URL)
	for _, line := range []string{"watch", "alive --watch"} {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		errOut := &stopWriter{text: "--namespace-watches", end: cancel}
		root := rollcall()
		root.SetArgs(strings.Fields(line))
		root.SetOut(io.Discard)
		root.SetErr(errOut)
		if err := root.ExecuteContext(ctx); err != nil || !strings.Contains(errOut.String(), errOut.text) {
			t.Errorf("rollcall %s: error %v, stderr %q", line, err, errOut)
		}
		cancel()
	}
}
