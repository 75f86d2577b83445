package query

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/webhook"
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
			return &webhook.Refusal{RetryAfter: asked[len(pauses)-1]}
		}
		if err := h.deliverWithRetries(t.Context(), &hookEvent{}); err != nil {
			t.Fatal(err)
		}
		clitest.CheckLines(t, pauses, "0s", "1s", "2s", "1m0s", "9s", "16s", "32s", "1m0s", "1m0s")
	})
}

func TestHookRefusesWrongFlags(t *testing.T) {
	clitest.StartFake(t, nil)
	const slack = "--post http://127.0.0.1:0/hush --format slack "
	for flags, want := range map[string]string{
		"--on dead":            "want some of registered",
		"--on ,":               "--on is empty",
		"--exec=":              "--exec is empty",
		"--exec true --post x": "exclude each other",
		"--post http://127.0.0.1:0/hush --post http://127.0.0.1:0/hush2":     "only once",
		"--exec true --exec false":                                           "only once",
		"--tries 3":                                                          "needs --exec or --post",
		"--exec true --hook-timeout 0":                                       "more than 0",
		"--exec true --retry-pause 2m":                                       "at most 1m",
		"--exec true --tries 0 --skip-failed":                                "needs a last try",
		"--post hush":                                                        "want a URL",
		"--post http:///hush%zz":                                             "want a URL",
		"--exec true --header-file x":                                        "needs --post",
		"--post http://127.0.0.1:0 --header-file missing":                    "--header-file: open missing",
		"--format slack":                                                     "--format needs --post",
		"--post http://127.0.0.1:0 --format teams":                           "want alertmanager, slack or ntfy",
		"--post http://127.0.0.1:0 --format=":                                "want alertmanager, slack or ntfy",
		"--post http://127.0.0.1:0 --min-instances a=1":                      "--min-instances needs --format",
		"--post http://127.0.0.1:0 --format ntfy":                            "URL of an ntfy topic",
		"--post http://127.0.0.1:0/hush/api/v1/alerts --format alertmanager": "base URL",
		slack + "--on left":                                                  "want some of died",
		slack + "--view count":                                               "--view",
		slack + "--min-instances 2":                                          "name the service",
		slack + "--min-instances web=0":                                      "want N or SERVICE=N",
		slack + "--min-instances =2":                                         "name the service",
		slack + "--min-instances a/b=2":                                      "not a valid service name",
		slack + "--min-instances web=1,web=2":                                "twice",
		slack + "web --min-instances db=2":                                   "sees only web",
		slack + "--group-wait 0":                                             "--group-wait must",
		slack + "--grace -1s":                                                "--grace must",
		slack + "--forget-after 0":                                           "--forget-after must",
		slack + "--label a-b=c":                                              "want NAME=VALUE",
		slack + "--label id=c":                                               "sets id itself",
		slack + "--dashboard-url https://me:hush@n1.example":                 "without credentials",
		slack + "--dashboard-url https://n1.example/#token=hush":             "without credentials",
		slack + "--dashboard-url n1.example:7700":                            "want a URL",
		"--presence lobby":                                                   "takes no SERVICE",
		"--presence --tag a":                                                 "--presence and --tag",
		"--presence --on left":                                               "--presence and --on",
		"--presence --view count":                                            "--presence and --view",
		slack + "--presence":                                                 "--presence and --format",
		"--state .":                                                          "want a regular file",
	} {
		_, message := rollcall.Run(t, exit.Usage, strings.Fields("watch "+flags)...)
		if !strings.Contains(message, want) || strings.Contains(message, "hush") {
			t.Errorf("%s: %q, want %q", flags, message, want)
		}
	}
}

func TestOnCriticalSelectsTheTurnOfACheck(t *testing.T) {
	h := hookFlags{on: []string{onCritical}}
	critical := &wire.Lease{Check: &wire.Check{Status: wire.CheckCritical}}
	for e, want := range map[*wire.Event]bool{
		{Type: "draining", Lease: critical}:      true,
		{Type: "registered", Lease: critical}:    true,
		{Type: "updated", Lease: critical}:       false,
		{Type: "draining", Lease: &wire.Lease{}}: false,
		{Type: "expired"}:                        false,
	} {
		if h.wantsEvent(e) != want {
			t.Errorf("%+v: want %t", e, want)
		}
	}
}

func TestAlertsLinkToTheFirstAddressByDefault(t *testing.T) {
	var c watchCommand
	c.Addr = []string{"n1.example", "n2.example"}
	if got, err := c.alertDashboard(newWatchCmd()); got != "http://n1.example:7700/" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
