//go:build unix

package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const secretBody = "the body"

// checkSituations has what the page of an instance does in three phases, and where the instance is
// then: "in" traffic, "out" of it, or drained because of a check that quotes some text.
var checkSituations = []struct {
	name       string
	pages      [3]string
	run, agent [3]string // agent is run where it is empty
	drained    bool      // by an operator, after the first phase
}{
	{name: "healthy", pages: [3]string{"200", "204", "200"}, run: [3]string{"in", "in", "in"}},
	{name: "slow", pages: [3]string{"slow", "slow", "slow"}, run: [3]string{"in", "in", "in"}},
	{name: "redirects", pages: [3]string{"to-200", "to-503", "to-200"}, run: [3]string{"in", "503 Service Unavailable", "in"}},
	{name: "sick", pages: [3]string{"200", "503", "200"}, run: [3]string{"in", "503 Service Unavailable", "in"}},
	{name: "hangs", pages: [3]string{"200", "hang", "200"}, run: [3]string{"in", "no response within 9s", "in"}, agent: [3]string{1: "Timeout"}},
	{name: "hangs-up", pages: [3]string{"200", "abort", "200"}, run: [3]string{"in", "EOF", "in"}},
	{name: "overloaded", pages: [3]string{"200", "429", "200"}, run: [3]string{"in", "429 Too Many Requests", "in"}, agent: [3]string{1: "in"}},
	{name: "starts-late", pages: [3]string{"503", "503", "200"}, run: [3]string{"out", "out", "in"}},
	{name: "drained", pages: [3]string{"200", "503", "200"}, run: [3]string{"in", "out", "out"}, drained: true},
}

func TestRunAndTheAgentJudgeChecksAlike(t *testing.T) {
	t.Parallel()
	var phase atomic.Int32
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := r.URL.Query().Get("page")
		if i, err := strconv.Atoi(r.URL.Path[1:]); err == nil {
			page = checkSituations[i].pages[phase.Load()]
		}
		servePage(w, r, page)
	}))
	t.Cleanup(app.Close)
	server := rollcalltest.New(t)
	client := server.Client()
	var services []any
	for i, s := range checkSituations {
		url := fmt.Sprint(app.URL, "/", i)
		services = append(services, map[string]any{"name": s.name, "check": map[string]string{"http": url, "interval": "1s"}})
		startCommand(t, "run", "--addr", server.URL, "--service", s.name, "--id", s.name, "--check", url+"?key=hush", "--", "sleep", "600")
	}
	file, _ := json.Marshal(map[string]any{"services": services})
	path := clitest.WriteFile(t, string(file))
	if err := syscall.Rename(path, path+".json"); err != nil {
		t.Fatal(err)
	}
	startCommand(t, "agent", "--addr", server.URL, "--node", "m1", "--consul-addr", "127.0.0.1:0", "--services", path+".json", "--data-dir", filepath.Join(t.TempDir(), "agent"))

	for now := range 3 {
		phase.Store(int32(now))
		for _, s := range checkSituations {
			for id, want := range map[string]string{s.name: s.run[now], s.name + "@m1": cmp.Or(s.agent[now], s.run[now])} {
				testenv.Retry(t, time.Minute, func() error { return wantTraffic(t, client, id, want) })
				if s.drained && now == 0 {
					rollcall.Run(t, 0, "drain", "--addr", server.URL, id)
				}
			}
		}
	}
	// The check of this one has failed for longer than its TTL, and has passed again since.
	testenv.Retry(t, time.Minute, func() error {
		l, err := client.Lease(t.Context(), "drained")
		if err == nil && l.State != "draining" {
			err = fmt.Errorf("the drained instance is %s", l.State)
		}
		return err
	})
}

func servePage(w http.ResponseWriter, r *http.Request, page string) {
	status := http.StatusOK
	switch target, redirects := strings.CutPrefix(page, "to-"); {
	case redirects:
		http.Redirect(w, r, "/moved?page="+target, http.StatusFound)
		return
	case page == "abort":
		panic(http.ErrAbortHandler)
	case page == "hang":
		<-r.Context().Done()
	case page == "slow":
		select {
		case <-r.Context().Done():
		case <-time.After(2500 * time.Millisecond):
		}
	default:
		status, _ = strconv.Atoi(page)
	}
	w.WriteHeader(status)
	fmt.Fprint(w, secretBody)
}

// wantTraffic looks for a failed check in the history, because the lease of run expires some time after it.
func wantTraffic(t *testing.T, client *clientsdk.Client, id, want string) error {
	events, _ := admin.New(client).History(t.Context(), id, 0)
	isAlive := len(events) > 0 && events[0].Lease != nil && events[0].Lease.State == "alive"
	quotes := func(e wire.Event) bool {
		if e.Lease == nil || e.Lease.Check == nil {
			return false
		}
		output := e.Lease.Check.Output
		if !strings.HasSuffix(id, "@m1") && (strings.Contains(output, secretBody) || strings.Contains(output, "hush")) {
			t.Fatalf("run has published %q", output)
		}
		return e.Lease.State == "draining" && strings.Contains(output, want)
	}
	if isAlive != (want == "in") || want != "in" && want != "out" && !slices.ContainsFunc(events, quotes) {
		text, _ := json.Marshal(events)
		return fmt.Errorf("%s: want %q, but its history is %s", id, want, text)
	}
	return nil
}

// startCommand runs rollcall until the end of the test.
func startCommand(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.Command("rollcall", args...) // TestMain has put it into PATH
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
}
