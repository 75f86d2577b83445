package incident_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/internal/tools/incidenttest"
)

const (
	twoServers = "server web-1 web-2; 2m; "
	stopFirst  = twoServers + "drain web-1; 8s; leave web-1; 1s; "
)

// failedStarts returns the steps of a restart loop. Its ids count up from web-10, unless they are fixed.
func failedStarts(rounds int, pause string, fixed bool) (script string) {
	for i := range rounds {
		if fixed {
			i = 0
		}
		script += fmt.Sprintf("broken web-%d; %s; ", 10+i, pause)
	}
	return script
}

func TestFailedStarts(t *testing.T) {
	const (
		lapses  = "9m; open: service web died 2/2; 61s; open:"
		smaller = "9m; open: service web died 1/1; 61s; open:"
		rollout = twoServers + "server web-3; 15s; "

		replicas = twoServers + "broken web-3; 1s; broken web-4 web-5; 6s; broken web-3 web-4 web-5; 6s; broken web-3 web-4 web-5; "
		hangs    = twoServers + "booting web-3; 4s; booting web-4; 90s; "
	)
	for name, script := range map[string]string{
		"stop first is one warning":         stopFirst + `broken web-3; ` + smaller + `; news: web-3 died, service web recovered; paged:`,
		"also with a fixed id":              stopFirst + `broken web-1; 5m; open: service web died 1/1; server web-1; 2s; open:`,
		"also if it has no address yet":     stopFirst + `starting web-3; fail web-3; ` + smaller,
		"also if the service is new":        `server web-1 web-2; 2s; leave web-1; broken web-3; ` + smaller,
		"also after a long drain":           twoServers + `drain web-1; 2m; leave web-1; 5s; broken web-3; ` + smaller,
		"also if the successor expires":     stopFirst + `booting web-3; 5s; kill web-3; 10s; ` + smaller,
		"also if it never passes its check": stopFirst + `booting web-3; 1m; leave web-3; 9m; open: service web critical 1/1; 31s; open:`,
		"also if the stop does not wait":    twoServers + `booting web-3; leave web-1; 5s; fail web-3; ` + smaller,
		"all instances stop together":       twoServers + `drain web-1 web-2; 1m; leave web-1 web-2; 5s; broken web-3; 1m; paged: service web; open: service web died 0/1`,
		"a declared minimum is the size":    `expect service web min=1; ` + stopFirst + `broken web-3; ` + smaller,

		"an earlier scale-down is no size":      `server web-0; ` + twoServers + `leave web-0; 31s; broken web-3; ` + lapses,
		"nor one just before the stop":          `server web-0; ` + twoServers + `leave web-0; 11s; leave web-1; broken web-3; ` + smaller,
		"nor the overlap of a deploy":           rollout + `leave web-1; broken web-4; ` + lapses,
		"an overlap that is rolled back lapses": rollout + `broken web-4; leave web-3; 9m; open: service web died 2/3; 61s; open:`,
		"nor containers that have finished":     `server web-0; ` + twoServers + `finish web-0; broken web-3; ` + lapses,
		"nor a worker that has stopped":         `up web-0; ` + twoServers + `drain web-0; leave web-0; broken web-3; ` + lapses,

		"start first is one warning":     twoServers + `broken web-3; ` + lapses + `; news: web-3 died, service web recovered; paged:; ended: service web recovered after 10m0s`,
		"a fixed release ends it":        twoServers + `broken web-3; 2m; server web-4; 5s; leave web-1; 24s; ended:; 2s; ended: service web recovered after 2m0s`,
		"at once under the same id":      twoServers + `broken web-3; 2m; booting web-3; 5s; pass web-3; 2s; ended: service web recovered after 2m5s`,
		"so does a run that succeeds":    twoServers + `broken web-3; 2m; finish web-3; 2s; open:`,
		"an old instance is no release":  twoServers + `broken web-3; 1s; drain web-1; 1s; pass web-1; ` + lapses,
		"a crash beside it is news":      twoServers + `broken web-3; 1m; news: web-3 died; fail web-1; 1h; open: service web died 1/2; news: web-1 died`,
		"a loop with a fixed id":         twoServers + failedStarts(20, "1m", true) + `news: web-10 died; ended:; 9m; open:; paged:`,
		"a loop with generated ids":      twoServers + failedStarts(20, "1m", false) + `news: web-10 died; ended:; 9m; open:; paged:; news: service web recovered`,
		"a fixed release follows a loop": stopFirst + failedStarts(20, "5s", false) + `news: web-10 died; open: service web died 1/1; server web-3; 31s; open:; paged:`,
		"also under the same id":         stopFirst + failedStarts(20, "5s", true) + `server web-10; 2s; news: web-10 died, web-10 back, service web recovered`,

		"replicas that restart are one warning": replicas + `news: web-3 died; ` + lapses + `; news: service web recovered`,
		"a crash after them does not flap":      replicas + `1m; news: web-3 died; fail web-1; 1s; open: service web died 1/2; news: web-1 died; server web-1; 2m; open:`,

		"a release that hangs is one warning":  hangs + `news: web-3 critical; leave web-3 web-4; 8m; open: service web critical 2/2; 61s; open:; news: service web recovered; paged:`,
		"it lasts while the release hangs":     hangs + `1h; open: service web critical 2/2; news: web-3 critical; leave web-3 web-4; 1s; open:`,
		"a fixed release ends that too":        hangs + `leave web-3 web-4; server web-5; 31s; open:`,
		"so does a release that was only slow": hangs + `pass web-3; 1m; open: service web critical 3/2; pass web-4; 2s; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestMessagesAboutFailedStarts(t *testing.T) {
	const failure = "web-3 (web, :80) failed at 2026-11-18 11:08:49 UTC, before it was healthy: exit code 1"

	for script, want := range map[string][]string{
		stopFirst + "broken web-3": {
			"service web is degraded: 1 healthy instance, but a new one could not start\n" + failure,
			"service web has 1 healthy instance; no other has started or failed to start for 10m",
		},
		twoServers + "booting web-3; 1m; leave web-3": {
			"service web is degraded: 2 healthy instances, but a new one could not start\nweb-3 (web, :80) is unhealthy",
			"service web has 2 healthy instances; no other has started or failed to start for 10m",
		},
		twoServers + "9s; broken web-3": {
			"service web is degraded: 2 healthy instances, but a new one could not start\n" + failure,
			"service web has 2 healthy instances; no other has started or failed to start for 10m",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPlayer(t, script)
			inbox := incidenttest.NewInbox(p.World)
			inbox.Deliver(p.Snapshot())
			for range 200 {
				p.Pass(5 * second)
				inbox.Deliver(p.Snapshot())
			}

			if got, want := strings.Join(inbox.Texts, "\n\n"), strings.Join(want, "\n\n"); got != want {
				t.Errorf("%s:\n got %q\nwant %q", script, got, want)
			}
		})
	}
}
