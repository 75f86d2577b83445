package alert

import (
	"testing"
	"time"
)

const (
	web1Warning = "RollcallInstanceDied web-1 default web warning"
	webOutage   = "RollcallTooFewInstances default web critical"
)

func TestOnlyAnOutageIsCritical(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.Receiver.Uniform = false
		w.register("web-1")
		w.start()
		w.pass(time.Minute)

		w.end(crash, "web-1")
		w.expectFiring(soon, web1Warning)
		w.expectFiring(time.Minute, web1Warning, webOutage)

		w.kill()
		w.start()
		w.expectFiring(10*time.Minute, web1Warning, webOutage)

		w.register("web-1")
		w.expectFiring(2 * time.Minute)
	})
}

func TestForgettingEndsAnOutageToo(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.Receiver.Uniform, w.Rules.ForgetAfter = false, 5*time.Minute
		w.register("web-1")
		w.start()
		w.pass(time.Minute)

		w.end(crash, "web-1")
		w.expectFiring(time.Minute, web1Warning, webOutage)
		w.expectFiring(5 * time.Minute)
	})
}

func TestAChatHearsNoReleasedAlertAgainAsAnOutage(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Uniform = false
		w.resumeReleased()
		w.start()
		w.expect(soon, "rollcall critical: queue is down")
	})
}
