package alert

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRestartsLoseAndRepeatNothing(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("a-1", "b-1", "c-1")
		w.Receiver.GroupWait = 8 * time.Second
		w.start()
		w.end(crash, "a-1")
		w.expect(saveEvery + time.Second) // this death is in the file, and the next one is not
		w.register("a-1")
		w.end(crash, "a-1")
		w.expect(time.Second)
		w.kill()
		w.end(crash, "b-1")
		w.start()
		w.checkContains(w.expect(soon, "a and b are down"), "2 deaths in this incident")
		w.kill()
		w.register("a-1")
		w.start()
		w.expect(time.Minute, "a is up again")

		w.end(crash, "c-1")
		w.expect(time.Second)
		if err := w.stop(); err != nil {
			w.Fatal(err)
		}
		w.expect(0, "c is down")
		w.start()
		w.expect(time.Minute)
	})
}

func TestAFullDiskStopsNoAlert(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("a-1", "b-1")
		w.start()
		w.locked(func() { w.diskErr = errors.New("no space") })
		for _, id := range []string{"a-1", "b-1"} {
			w.end(crash, id)
			w.expect(soon, id[:1]+" is down")
		}
		w.checkContains(fmt.Sprint(w.stop(), w.log.String()), "no space; alerts continue")
	})
}

func TestRetries(t *testing.T) {
	for _, c := range []struct {
		status     int
		retryAfter string
		attempts   int // in 20 minutes
		text       string
	}{
		{http.StatusServiceUnavailable, "", 25, "exit code 7"},
		{http.StatusTooManyRequests, "300", 4, "exit code 7"},
		{http.StatusNotFound, "", 20, "exit code 7"},
		{http.StatusBadRequest, "", 20, "refused the details"},
		{-1, "", 17, "exit code 7"},
	} {
		t.Run(fmt.Sprint(c.status), func(t *testing.T) {
			inWorld(t, Slack, func(w *world) {
				w.register("a-1", "b-1")
				w.start()
				w.mock.Respond(c.status, c.retryAfter)
				w.end(crash, "a-1")
				w.expect(10 * time.Minute)
				w.end(crash, "b-1")
				w.register("a-1")
				w.expect(10 * time.Minute)
				if w.mock.Attempts != c.attempts || strings.Contains(w.log.String(), "hush") {
					w.Errorf("%d attempts, want %d:\n%s", w.mock.Attempts, c.attempts, &w.log)
				}
				w.mock.Respond(0, "")
				w.checkContains(w.expect(5*time.Minute, "b is down; a had a failure and is up again"), c.text)
			})
		})
	}
}

func TestALimitOnTries(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Tries = 3
		w.put(wire.Lease{ID: "a-1"})
		for status, want := range map[int]string{500: "failed 3 times", 410: "failed once: receiver.example responded with 410 Gone: no way to /***/; check --post"} {
			w.mock.Respond(status, "")
			w.start()
			w.end(crash, "a-1")
			w.expect(time.Minute)
			w.checkContains(fmt.Sprint(w.stop()), want)
		}
		w.Receiver.SkipFailed = true
		w.start()
		w.expect(soon)
		w.mock.Respond(0, "")
		w.register("a-1")
		w.expect(2*time.Minute, "instance a-1 is up again")
	})
}

func TestLosingTheClusterIsAnAlert(t *testing.T) {
	for reason, fail := range map[string]func(*world, error){
		"no leader":        func(w *world, err error) { w.outage = err },
		"token revoked":    func(w *world, err error) { w.refusal = err },
		"delivers nothing": func(w *world, err error) { w.buffered = err != nil },
	} {
		t.Run(reason, func(t *testing.T) {
			inWorld(t, Slack, func(w *world) {
				w.register("a-1")
				w.start()
				w.locked(func() { fail(w, errors.New(reason)) })
				time.Sleep(7 * time.Second) // too short to matter
				w.locked(func() { fail(w, nil) })
				w.expect(time.Minute)
				w.locked(func() { fail(w, errors.New(reason)) })
				w.checkContains(w.expect(5*time.Minute, "cannot follow the cluster"), reason)
				w.end(crash, "a-1")
				w.locked(func() { fail(w, nil) })
				w.checkContains(fmt.Sprint(w.take(time.Minute)), "a is down", "the cluster is back")
			})
		})
	}
}

func TestAStartWithoutTheCluster(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.refusal = errors.New("wrong token")
		w.start()
		w.checkContains(fmt.Sprint(w.stop()), "wrong token")
		w.refusal, w.outage, w.Rules.Minimums = nil, errors.New("connection refused"), map[string]int{"web": 1}
		w.start()
		w.expect(time.Minute, "cannot follow the cluster")
		w.locked(func() { w.outage = nil })
		w.checkContains(fmt.Sprint(w.take(time.Minute)), "web is down", "the cluster is back")

		w.kill()
		w.refusal = errors.New("token expired")
		w.start()
		w.expect(time.Minute, "cannot follow the cluster")
	})
}

func TestAlertmanagerKeepsAlertsUntilTheyEnd(t *testing.T) {
	const died, blind = "RollcallInstanceDied prod web-1 default web critical", "RollcallClusterUnreachable prod default critical"
	inWorld(t, Alertmanager, func(w *world) {
		w.Receiver.Labels = map[string]string{"cluster": "prod"}
		w.register("web-1")
		w.start()
		w.end(crash, "web-1")
		w.expectFiring(20*time.Minute, died)
		w.mock.ForgetAlerts() // Alertmanager restarts
		w.expectFiring(time.Minute, died)
		w.kill()
		w.outage = errors.New("connection refused")
		w.start()
		w.expectFiring(20*time.Minute, blind, died)
		w.locked(func() { w.outage = nil })
		w.register("web-2")
		w.expectFiring(w.Rules.Grace + soon)
		w.checkContains(w.mock.Annotation(died, "outcome"), "service web has recovered")

		w.register("web-1") // shares its labels with the incident that has ended
		w.end(crash, "web-1")
		w.expectFiring(soon, died)
	})
}

func TestAlertmanagerHearsOfAQuickRestart(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.register("web-1")
		w.start()
		w.mock.Respond(http.StatusBadGateway, "")
		w.end(crash, "web-1")
		w.register("web-1")
		w.expectFiring(time.Minute)
		w.mock.Respond(0, "")
		w.expectFiring(40*time.Second, "RollcallInstanceDied web-1 default web critical") // past a group_wait of 30 s
		w.expectFiring(2 * soon)
	})
}

func TestARestartKeepsTheGraceOfANewInstance(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("db-1")
		w.start()
		w.kill()
		w.put(critical("web-1", "never passes"))
		time.Sleep(time.Minute)
		w.put(critical("web-2", "starting"))
		w.start()
		w.expect(soon, "web is down")
		w.register("web-2")
		w.expect(time.Minute)
	})
}

func TestARestartKnowsTheCountsOfTheTimeItMissed(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.Minimums = map[string]int{"pay": 2}
		w.register("web-1", "web-2", "web-3", "pay-0", "pay-1")
		w.put(wire.Lease{ID: "db-1", Service: "db", Check: &wire.Check{Status: wire.CheckCritical}})
		w.start()
		w.expect(soon, "db is down")
		w.kill()
		for i := range 4 { // a rolling deploy
			time.Sleep(time.Minute)
			w.register(fmt.Sprint("pay-", i+2))
			w.end(leave, fmt.Sprint("pay-", i))
		}
		w.register("db-1")
		time.Sleep(time.Minute)
		w.end(crash, "web-1")
		time.Sleep(time.Minute)
		w.end(leave, "web-2")
		time.Sleep(5 * time.Minute)
		w.start()
		w.checkContains(w.expect(time.Minute, "web is degraded; db is up again"), "1 of 3 instances healthy")
	})
}

func TestBlindTimeProvesNoRecovery(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.start()
		w.end(crash, "web-1")
		w.expect(soon, "web is down")
		w.register("web-2")
		w.expect(time.Second)
		w.locked(func() { w.outage = errors.New("connection refused") })
		w.expect(time.Hour, "cannot follow the cluster")
	})
}
