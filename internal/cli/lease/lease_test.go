package lease

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

var rollcall = clitest.Of(Commands)

// forgetful grants, but its first answer is lost on the way.
type forgetful struct {
	mu   sync.Mutex // guards keys
	keys []string   // method and Idempotency-Key of each request
}

func (f *forgetful) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys = append(f.keys, r.Method+" "+r.Header.Get("Idempotency-Key"))
	if len(f.keys) == 1 {
		panic(http.ErrAbortHandler)
	}
	_, _ = io.WriteString(w, `{"ns":"default","id":"web-1","epoch":4,"seq":0,"ttl_ms":10000,"expires_in_ms":10000,"heartbeat_every_ms":3333,"revision":4,"pending":0}`)
}

// TestRegisterRetriesAreOneRegistration: all attempts of one command have the
// same key, and two commands have different keys.
func TestRegisterRetriesAreOneRegistration(t *testing.T) {
	var seen []string
	for _, line := range []string{"register", "register web-1"} {
		f := &forgetful{}
		server := httptest.NewServer(f)
		t.Cleanup(server.Close)
		t.Setenv("ROLLCALL_ADDR", server.URL)
		rollcall.Run(t, exit.Done, strings.Fields(line)...)
		f.mu.Lock()
		method, key, _ := strings.Cut(f.keys[0], " ")
		if len(f.keys) != 2 || f.keys[0] != f.keys[1] || key == "" || slices.Contains(seen, key) || (method == "PUT") != strings.Contains(line, "web-1") {
			t.Errorf("%s: asked %q, keys before %q", line, f.keys, seen)
		}
		seen = append(seen, key)
		f.mu.Unlock()
	}
}

func TestRegisterPrintsTheBody(t *testing.T) {
	const body = `{"ns":"default","id":"web-1","epoch":9,"seq":0,"ttl_ms":10000,"expires_in_ms":10000,"heartbeat_every_ms":3333,"revision":9,"pending":2,"replaced_epoch":4}`
	clitest.StartFake(t, map[string]string{"PUT /v1/leases/web-1": body})
	if out, _ := rollcall.Run(t, exit.Done, "register", "web-1", "-o", "json"); out != body+"\n" {
		t.Errorf("stdout %q", out)
	}
	if _, errOut := rollcall.Run(t, exit.Usage, "register", ""); !strings.Contains(errOut, "the id is empty") {
		t.Errorf("stderr %q", errOut)
	}
}

func TestRegisterSuggestsAHeartbeatInItsNamespace(t *testing.T) {
	clitest.StartFake(t, map[string]string{"PUT /v1/leases/web-1": `{"ns":"shop","id":"web-1","epoch":9,"ttl_ms":10000}`})
	if out, _ := rollcall.Run(t, exit.Done, "register", "web-1", "--ns", "shop"); !strings.HasSuffix(out, "rollcall heartbeat web-1 --ns shop\n") {
		t.Errorf("stdout %q", out)
	}
}

// TestTinyTTLIsNotRoundedToTheDefault: a TTL of 0 would ask for the default.
func TestTinyTTLIsNotRoundedToTheDefault(t *testing.T) {
	for ttl, want := range map[string]string{
		"0s": `{}`, "500us": `{"ttl_ms":1}`, "-500us": `{"ttl_ms":-1}`, "1s": `{"ttl_ms":1000}`, "1000500us": `{"ttl_ms":1001}`,
	} {
		f := clitest.StartFake(t, map[string]string{"PUT /v1/leases/web-1": `{}`})
		rollcall.Run(t, exit.Done, "register", "web-1", "--ttl", ttl)
		clitest.CheckLines(t, f.RequestLines(), "PUT /v1/leases/web-1  "+want)
	}
}

func TestSplitAddress(t *testing.T) {
	for text, want := range map[string]struct {
		host string
		port int
	}{
		"":                {"", 0},
		"10.0.0.5":        {"10.0.0.5", 0},
		"10.0.0.5:8080":   {"10.0.0.5", 8080},
		":8080":           {"", 8080},
		"db.example:0":    {"db.example", 0},
		"db.example":      {"db.example", 0},
		"2001:db8::7":     {"2001:db8::7", 0},
		"[2001:db8::7]:1": {"2001:db8::7", 1},
		"[2001:db8::7]":   {"2001:db8::7", 0},
		"[fe80::7%eth0]":  {"fe80::7%eth0", 0},
		" 10.0.0.5 ":      {"10.0.0.5", 0},
	} {
		if host, port, err := splitAddress(text); err != nil || host != want.host || port != want.port {
			t.Errorf("%q: got %q, %d, %v", text, host, port, err)
		}
	}
	for _, text := range []string{"a:b", "a:70000", "a:-1", "a:1:2", "[::1"} {
		if host, port, err := splitAddress(text); err == nil {
			t.Errorf("%q: got %q, %d, want an error", text, host, port)
		}
	}
}

// TestHeartbeatFillsInEpochAndSeq: if the user gives an epoch that is not
// live, there is no next seq, and the cluster refuses the epoch.
func TestHeartbeatFillsInEpochAndSeq(t *testing.T) {
	for args, want := range map[string]string{
		"":                   `{"epoch":20,"seq":5}`,
		"--epoch 20":         `{"epoch":20,"seq":5}`,
		"--epoch 10":         `{"epoch":10,"seq":1}`,
		"--epoch 10 --seq 3": `{"epoch":10,"seq":3}`,
	} {
		f := clitest.StartFake(t, map[string]string{
			"GET /v1/leases/web-1":            `{"id":"web-1","epoch":20,"seq":4}`,
			"POST /v1/leases/web-1/heartbeat": `{"id":"web-1"}`,
		})
		rollcall.Run(t, exit.Done, append([]string{"heartbeat", "web-1"}, strings.Fields(args)...)...)
		asked := f.RequestLines()
		clitest.CheckLines(t, asked[len(asked)-1:], "POST /v1/leases/web-1/heartbeat  "+want)
	}
}

func TestSingleTryOfALockGivesUpWithoutAQuorum(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `{"status":503,"code":"no_leader","retryable":true}`)
	}))
	defer node.Close()
	rollcall.Run(t, exit.NoQuorum, "lock", "job", "--addr", node.URL, "--timeout", "2s", "--wait", "0", "--", os.Args[0])
}

func TestSingleTryOfALockDoesNotOutlastTheMinimumHold(t *testing.T) {
	node := clitest.StartFake(t, map[string]string{"GET /v1/locks/job": `{"status":503,"code":"no_leader","retryable":true}`})
	rollcall.Run(t, exit.NoQuorum, "lock", "job", "--wait", "0", "--min-hold", "1ms", "--", os.Args[0])
	if asked := node.RequestLines(); len(asked) > 3 {
		t.Errorf("it did not give up after three tries: %q", asked)
	}
}

func TestSingleTryOfALockIgnoresALateResponse(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("%s %s came after half of the hold", r.Method, r.URL.Path)
		}
		time.Sleep(time.Second)
		_, _ = io.WriteString(w, `{"name":"job"}`)
	}))
	defer node.Close()
	rollcall.Run(t, exit.Failed, "lock", "job", "--addr", node.URL, "--wait", "0", "--min-hold", "2s", "--", os.Args[0])
}
