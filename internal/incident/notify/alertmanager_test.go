package notify

import (
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

const web1Died = "RollcallInstanceDied web-1 default web critical"

func TestAlertmanagerKeepsAlertsUntilTheyEnd(t *testing.T) {
	inUniformWorld(t, Alertmanager, func(w *world) {
		w.register("web-1")
		w.crash("web-1")
		w.expectFiring(10*time.Minute, web1Died)
		w.mock.ForgetAlerts() // Alertmanager restarts
		w.silence("web", time.Hour)
		w.restart()
		w.expectFiring(10*time.Minute, web1Died)
		w.register("web-2")
		w.expectFiring(30*time.Second + soon)
		w.checkContains(w.mock.Annotation(web1Died, "outcome"), "service web has recovered")
	})
}

func TestAlertmanagerHearsOfAQuickRestart(t *testing.T) {
	for _, failover := range []bool{false, true} {
		inWorld(t, Alertmanager, func(w *world) {
			w.register("web-1")
			w.mock.Respond(http.StatusBadGateway, "")
			w.crash("web-1")
			w.register("web-1")
			w.expectFiring(time.Minute)
			w.mock.Respond(0, "")
			if w.expectFiring(20*time.Second, web1Warning); failover {
				w.restart()
			}
			w.expectFiring(20*time.Second, web1Warning) // past a group_wait of 30 s
			w.expectFiring(2 * soon)
			w.restart()
			w.expectFiring(time.Second)
		})
	}
}

func TestAnOpenIncidentAlwaysHasAnAlert(t *testing.T) {
	inUniformWorld(t, Alertmanager, func(w *world) {
		w.register("web-1", "web-2", "web-3")
		w.crash("web-1", "web-2")
		w.leave("web-3")
		w.register("web-2")
		w.expectFiring(time.Minute, web1Died)
		w.register("web-1")
		w.expectFiring(8*time.Minute, web1Died)
		w.checkContains(w.mock.Annotation(web1Died, "summary"), "web-1 is back after 1m", "2 of 3")
		w.register("web-4")
		w.expectFiring(time.Minute)
	})
}

func TestAlertsAboutExpectations(t *testing.T) {
	const few, none, lock = "RollcallTooFewInstances default web critical", "RollcallNoInstances default web critical", "RollcallMissing cron default critical"
	inUniformWorld(t, Alertmanager, func(w *world) {
		w.register("web-1", "web-2")
		w.expectSubject(wire.SubjectService, "web", 2)
		w.crash("web-1")
		w.expectFiring(soon, web1Died)
		w.expectFiring(30*time.Second, web1Died, few)
		w.leave("web-2")
		w.expectFiring(time.Minute, web1Died, none, few)
		w.register("web-1", "web-2")
		w.expectSubject(wire.SubjectLock, "cron", 0)
		w.expectFiring(time.Minute, lock)
	})
}

func TestAMachineStandsForDeathsButNotForChecks(t *testing.T) {
	const machine, died, check = "RollcallInstanceDied agent:n1 default critical", "RollcallInstanceDied db@n1 default db critical", "RollcallCheckCritical pg@n1 default pg critical"
	inUniformWorld(t, Alertmanager, func(w *world) {
		w.register("agent:n1", "pg@n1", "db@n1")
		w.turnCritical("pg@n1")
		w.expectFiring(time.Minute, check)
		w.killMachine("n1", "pg@n1", "db@n1")
		w.expectFiring(time.Minute, check, machine)
		w.checkContains(w.mock.Annotation(machine, "summary"), "With it: db@n1, pg@n1")
		w.register("agent:n1", "pg@n1")
		w.expectFiring(20*time.Second, machine)
		w.restart()
		w.expectFiring(20*time.Second, machine)
		w.expectFiring(30*time.Second, died)
		w.killMachine("n1", "pg@n1")
		w.expectFiring(2*validFor, machine, died)
	})
}
