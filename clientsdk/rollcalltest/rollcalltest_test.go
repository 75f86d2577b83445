package rollcalltest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeTest records what a server reports, and ends when it is told to.
type fakeTest struct {
	testing.TB
	failed   bool
	output   strings.Builder
	cleanups []func()
}

func (f *fakeTest) Cleanup(cleanup func())          { f.cleanups = append(f.cleanups, cleanup) }
func (f *fakeTest) Failed() bool                    { return f.failed }
func (f *fakeTest) Logf(format string, args ...any) { fmt.Fprintf(&f.output, format, args...) }
func (f *fakeTest) Fatal(args ...any)               { f.Fatalf("%s", fmt.Sprint(args...)) }

func (f *fakeTest) Fatalf(format string, args ...any) {
	f.Logf(format, args...)
	f.failed = true
	runtime.Goexit()
}

func (f *fakeTest) end() {
	for _, cleanup := range slices.Backward(f.cleanups) {
		cleanup()
	}
}

func register(t testing.TB, client *clientsdk.Client, r clientsdk.Registration) *clientsdk.Lease {
	t.Helper()
	lease, err := client.Register(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func isAlive(t *testing.T, client *clientsdk.Client, id string) bool {
	t.Helper()
	page, err := client.Alive(t.Context(), clientsdk.Query{})
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(page.Alive, func(l wire.Lease) bool { return l.ID == id })
}

func TestParallelServersShareNothing(t *testing.T) {
	for range 4 {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			s := rollcalltest.New(t)
			register(t, s.Client(), clientsdk.Registration{ID: "only", Exclusive: true})

			own, err := clientsdk.New(clientsdk.Config{Endpoints: []string{s.URL}})
			if err != nil {
				t.Fatal(err)
			}
			defer own.Close()
			if !isAlive(t, own, "only") {
				t.Error("a client of URL does not see the lease")
			}
		})
	}
}

func TestExpireReachesTheHolder(t *testing.T) {
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprint("session=", session), func(t *testing.T) {
			t.Parallel()
			s := rollcalltest.New(t)
			lost := make(chan *clientsdk.LostError, 10)
			lease := register(t, s.Client(clientsdk.Config{Session: session}), clientsdk.Registration{
				ID: "web-1", TTL: 3 * time.Second, OnLost: func(e *clientsdk.LostError) { lost <- e },
			})
			first := lease.Epoch()

			s.Expire("web-1")

			testenv.Eventually(t, 30*time.Second, "the holder registers again", func() bool { return lease.Epoch() > first })
			if e := <-lost; !errors.Is(e, clientsdk.ErrExpired) {
				t.Errorf("lost with %v, want an expiry", e)
			}
		})
	}
}

func TestExpireOvertakesHeartbeats(t *testing.T) {
	t.Parallel()
	s := rollcalltest.New(t)
	client := s.Client()
	for range 20 {
		grant, err := client.Grant(t.Context(), "busy", wire.Registration{TTLMS: 3_600_000}, clientsdk.GrantOptions{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var beating sync.WaitGroup
		beaten := make(chan struct{})
		beating.Go(func() {
			for seq := uint64(1); ctx.Err() == nil; seq++ {
				_, _ = private.Of(client).Heartbeat(ctx, "busy", wire.Heartbeat{Epoch: grant.Epoch, Seq: seq})
				if seq == 1 {
					close(beaten)
				}
			}
		})
		<-beaten
		s.Expire("busy")
		if isAlive(t, client, "busy") {
			t.Error("the lease is alive after Expire")
		}
		stop()
		beating.Wait()
	}
}

func TestExpireKeepsToItsNamespace(t *testing.T) {
	t.Parallel()
	s := rollcalltest.New(t)
	plain, shop := s.Client(), s.Client(clientsdk.Config{Namespace: "shop"})
	register(t, plain, clientsdk.Registration{ID: "web-1", TTL: time.Hour})
	register(t, shop, clientsdk.Registration{ID: "web-1", TTL: time.Hour})

	s.ExpireIn("shop", "web-1")

	if inPlain, inShop := isAlive(t, plain, "web-1"), isAlive(t, shop, "web-1"); !inPlain || inShop {
		t.Errorf("alive in default: %t, in shop: %t", inPlain, inShop)
	}
}

func TestDisconnectExpiresOnlyThatClientsLeases(t *testing.T) {
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprint("session=", session), func(t *testing.T) {
			t.Parallel()
			s := rollcalltest.New(t)
			cut, other := s.Client(clientsdk.Config{Session: session}), s.Client()
			register(t, cut, clientsdk.Registration{ID: "cut", TTL: time.Second})

			s.Disconnect(cut)
			if _, err := cut.Alive(t.Context(), clientsdk.Query{}); !transport.IsUnreachable(err) {
				t.Errorf("a read while disconnected: %v", err)
			}
			testenv.Eventually(t, 30*time.Second, "the lease expires", func() bool { return !isAlive(t, other, "cut") })

			s.Reconnect(cut)
			testenv.Eventually(t, 30*time.Second, "the lease is back", func() bool { return isAlive(t, other, "cut") })
		})
	}
}

func TestDisconnectBreaksAnOpenWatch(t *testing.T) {
	t.Parallel()
	s := rollcalltest.New(t)
	watcher, other := s.Client(), s.Client()
	var reconnected atomic.Bool
	for change, err := range watcher.Watch(t.Context(), clientsdk.WatchQuery{}) {
		if err != nil {
			t.Fatal(err)
		}
		if change.ID == "web-1" {
			if !reconnected.Load() {
				t.Error("a disconnected watch saw a change")
			}
			return
		}
		s.Disconnect(watcher) // after the snapshot
		register(t, other, clientsdk.Registration{ID: "web-1", TTL: time.Hour})
		time.AfterFunc(200*time.Millisecond, func() {
			reconnected.Store(true)
			s.Reconnect(watcher)
		})
	}
}

func TestDisconnectBreaksALongPoll(t *testing.T) {
	t.Parallel()
	s := rollcalltest.New(t)
	client := s.Client()
	lease := register(t, client, clientsdk.Registration{ID: "web-1", TTL: time.Hour})
	sent := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { s.Disconnect(client) }}
	query := url.Values{"after": {fmt.Sprint(lease.Revision())}, "wait_ms": {"20000"}}

	_, _, err := client.Do(httptrace.WithClientTrace(t.Context(), sent), http.MethodGet, wire.PathWatch, query, nil, nil)

	if !transport.IsUnreachable(err) {
		t.Errorf("the long poll ended with %v", err)
	}
}

func TestMistakesFailTheTest(t *testing.T) {
	t.Parallel()
	for want, mistake := range map[string]func(*rollcalltest.Server){
		`expire "nobody" in namespace "default": no lease has this id`: func(s *rollcalltest.Server) { s.Expire("nobody") },
		"has already ended (expired)": func(s *rollcalltest.Server) {
			register(t, s.Client(), clientsdk.Registration{ID: "web-1", TTL: time.Hour})
			s.Expire("web-1")
			s.Expire("web-1")
		},
		"did not make the client":   func(s *rollcalltest.Server) { s.Disconnect(new(clientsdk.Client)) },
		"at most one configuration": func(s *rollcalltest.Server) { s.Client(clientsdk.Config{}, clientsdk.Config{}) },
		"set only one of":           func(s *rollcalltest.Server) { s.Client(clientsdk.Config{Token: "a", TokenFile: "b"}) },
	} {
		fake := &fakeTest{TB: t}
		var test sync.WaitGroup
		test.Go(func() { mistake(rollcalltest.New(fake)) })
		test.Wait()
		fake.end()
		if got := fake.output.String(); !fake.failed || !strings.Contains(got, want) || !strings.Contains(got, "elected leader") {
			t.Errorf("want a failure with %q and the server's log, got:\n%s", want, got)
		}
	}
}

// The test binary runs itself, because net/http reads the proxy variables only once.
func TestAPassingTestLeavesNoTrace(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("%s %s followed the environment", r.Method, r.URL)
	}))
	defer proxy.Close()
	dir := t.TempDir()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestExpireReachesTheHolder$", "-test.timeout=1m")
	child.Dir = dir
	child.Env = append(os.Environ(), "TMPDIR="+dir, "GOTMPDIR="+dir, "NO_PROXY=", "no_proxy=",
		"HTTP_PROXY="+proxy.URL, "HTTPS_PROXY="+proxy.URL, "ROLLCALL_ADDR="+proxy.URL,
		"ROLLCALL_TOKEN_FILE=missing", "ROLLCALL_CACERT=missing", "ROLLCALL_CONFIG=missing", "ROLLCALL_SECRET_FILE=missing")
	output, err := child.CombinedOutput()
	if err != nil || !strings.HasPrefix(string(output), "PASS\n") {
		t.Errorf("the test ended with %v and printed:\n%s", err, output)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files left: %v, %v", left, err)
	}
}

func TestTheClientImportsNoServerCode(t *testing.T) {
	t.Parallel()
	const module = "github.com/rollcall/rollcall/"
	allowed := regexp.MustCompile(`^(github\.com/gorilla/websocket|golang\.org/x/text/.+|` + module +
		`(clientsdk|internal/sdk/\w+|api/wire|internal/protocol/(apipath|hostname|lockname|ticketid)|` +
		`internal/lib/(backoff|localzone|loglimit|minheap|notify|rawio|sse|textfile|transfer)))$`)
	output, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}", module+"clientsdk").Output()
	if err != nil || len(output) == 0 {
		t.Fatalf("go list printed %q: %v", output, err)
	}
	for path := range strings.FieldsSeq(string(output)) {
		if !allowed.MatchString(path) {
			t.Errorf("clientsdk depends on %s", path)
		}
	}
}
