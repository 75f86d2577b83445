package query

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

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
		clitest.CheckLines(t, pauses, "0s", "1s", "2s", "1m0s", "9s", "16s", "32s", "1m0s", "1m0s")
	})
}

func TestHookRefusesWrongFlags(t *testing.T) {
	clitest.StartFake(t, nil)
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
		_, message := rollcall.Run(t, exit.Usage, strings.Fields("watch "+flags)...)
		if !strings.Contains(message, want) || strings.Contains(message, "hush") {
			t.Errorf("%s: %q, want %q", flags, message, want)
		}
	}
}
