package notify

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

var onlyMissing = []string{wire.IncidentMissing}

func TestACrashedServiceIsMissingAfterItsGracePeriod(t *testing.T) {
	for name, r := range map[string]Receiver{
		"default":       {},
		"uniform":       {Uniform: true},
		"only critical": {Filter: Filter{Critical: true}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, Slack, func(w *world) {
				w.Receiver.Uniform, w.Receiver.Filter.Critical, w.Receiver.Filter.Causes = r.Uniform, r.Filter.Critical, onlyMissing
				origin := "rollcall critical: "
				if r.Uniform {
					origin = ""
				}
				w.register("web-1", "web-2", "db-1", "db-2", "api-1", "lone")
				w.expectSubject(wire.SubjectService, "web", 2)
				w.take(time.Minute)

				w.crash("web-1", "db-1", "lone") // only web has fewer than it needs
				w.expect(25 * time.Second)
				w.checkContains(w.expect(time.Minute, origin+"web is degraded"), "exit code 7")
				w.register("web-1")
				w.expect(time.Minute, "web is up again")

				w.crash("api-1")
				w.expect(time.Minute, origin+"api is down")
				w.restart()
				w.register("api-1")
				w.expect(time.Hour, "api is up again")
			})
		})
	}
}

func TestAMissingServiceIsNewsAfterAFailureOfAnotherChosenCause(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Filter.Causes = []string{wire.IncidentMissing, wire.IncidentCritical}
		w.register("web-1", "web-2")
		w.take(time.Minute)

		w.turnCritical("web-1")
		w.expect(time.Minute, "rollcall warning: web is degraded")
		w.crash("web-2")
		w.expect(time.Minute, "rollcall critical: web is down")
	})
}

func TestAPagerAndAlertmanagerGetOnlyTheOutageOfAMissingService(t *testing.T) {
	crash := func(w *world) {
		w.Receiver.Filter.Causes = onlyMissing
		w.register("web-1")
		w.crash("web-1")
	}

	withVendor(t, "pagerduty", func(w *world) {
		crash(w)
		w.expect(time.Minute, "web is down [critical]")
		w.register("web-1")
		w.expect(time.Minute, "resolved: web is down [critical]")
		if w.mock.Attempts != 2 {
			w.Errorf("got %d events, want 2", w.mock.Attempts)
		}
	})

	inWorld(t, Alertmanager, func(w *world) {
		crash(w)
		w.expectFiring(soon)
		w.expectFiring(time.Minute, webOutage)
		w.checkContains(w.mock.Annotation(webOutage, "description"), "web-1 (web) failed at", "exit code 7")
		w.register("web-1")
		w.expectFiring(time.Minute)
	})
}
