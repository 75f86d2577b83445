package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// The receiver fails, redirects and confirms the first event, and refuses all others.
func TestHookPostsEventsAndKeepsSecrets(t *testing.T) {
	var (
		mu  sync.Mutex
		got []string
	)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var e hookEvent
		if err := json.NewDecoder(r.Body).Decode(&e); err != nil || e.Text == "" {
			t.Errorf("event %+v: %v", e, err)
		}
		if key := r.Header.Get("Idempotency-Key"); !strings.Contains(key, fmt.Sprint(e.Revision)) {
			t.Errorf("Idempotency-Key is %q", key)
		}
		got = append(got, joinColumns(r.RequestURI, e.Type, r.Header.Get("Authorization")))
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader([]int{500, 302, 200, 404}[min(len(got), 4)-1])
		fmt.Fprint(w, r.RequestURI)
	}))
	t.Cleanup(func() { // after the script, which runs in parallel
		receiver.Close()
		const first, second = "/hush?k=hush  registered", "/hush?k=hush  evicted"
		checkLines(t, got, first, first, first, second, second, second, "/  evicted  Basic dTpodXNo")
	})
	testscript.Run(t, testscript.Params{
		Files: []string{"testdata/hook_post.txtar"},
		Cmds:  map[string]func(*testscript.TestScript, bool, []string){"capture": captureOutput},
		Setup: func(env *testscript.Env) error {
			env.Setenv("RECEIVER", receiver.Listener.Addr().String())
			return startNode(env, "require")
		},
	})
}

func TestHookPausesDoubleAndFollowRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := []time.Duration{0, 0, time.Hour, 9 * time.Second, 0, 0, 0, 0}
		var pauses []string
		last := time.Now()
		h := hookRunner{hookFlags: &hookFlags{post: "set", pause: time.Second, timeout: time.Second}, errOut: io.Discard}
		h.deliver = func(context.Context, *hookEvent) error {
			pauses, last = append(pauses, time.Since(last).String()), time.Now()
			if len(pauses) > len(asked) {
				return nil
			}
			return &postRefusal{retryAfter: asked[len(pauses)-1]}
		}
		if err := h.deliverWithRetries(t.Context(), &hookEvent{}); err != nil {
			t.Fatal(err)
		}
		checkLines(t, pauses, "0s", "1s", "2s", "1m0s", "9s", "16s", "32s", "1m0s", "1m0s")
	})
}

func TestHookRefusesWrongFlags(t *testing.T) {
	startFake(t, nil)
	for flags, want := range map[string]string{
		"--on died":                           "want some of registered",
		"--on ,":                              "--on is empty",
		"--exec=":                             "--exec is empty",
		"--exec true --post x":                "exclude each other",
		"--tries 3":                           "needs --exec or --post",
		"--exec true --hook-timeout 0":        "more than 0",
		"--exec true --retry-pause 2m":        "at most 1m",
		"--exec true --tries 0 --skip-failed": "needs a last try",
		"--post hush":                         "want a URL",
		"--post http:///hush%zz":              "want a URL",
		"--state .":                           "want a regular file",
	} {
		_, message := runCLI(t, exitUsage, strings.Fields("watch "+flags)...)
		if !strings.Contains(message, want) || strings.Contains(message, "hush") {
			t.Errorf("%s: %q, want %q", flags, message, want)
		}
	}
}
