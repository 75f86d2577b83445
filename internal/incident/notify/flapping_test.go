package notify

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
)

// loopReplicas lets three steady replicas crash out of step for 90 s, and discards the messages.
func (w *world) loopReplicas() {
	ids := numbered("web-%d", 3)
	w.register(ids...)
	w.take(time.Minute)

	for i := range 45 {
		w.crash(ids[i%3])
		w.take(500 * time.Millisecond)
		w.register(ids[i%3])
		w.take(1250 * time.Millisecond)
	}
	w.mock.Take()
}

// flapCheck lets the check of web-1 fail for 6 s and pass for 8 s, with an empty response body.
func (w *world) flapCheck(rounds int) {
	for range rounds {
		w.change(incident.Critical, incident.NotEnded, incident.Details{Quote: "HTTP GET /: 500 Internal Server Error Output: "}, "web-1")
		w.take(6 * time.Second)
		w.register("web-1")
		w.take(7750 * time.Millisecond)
	}
}

func TestOnlyAChatBySeverityHearsOfAnOutageThatEndsFirst(t *testing.T) {
	for name, c := range map[string]struct {
		format            Format
		bySeverity, hears bool
	}{"by severity": {Slack, true, true}, "plain": {Slack, false, false}, "program": {Webhook, true, false}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, c.format, func(w *world) {
				w.Receiver.Uniform = !c.bySeverity
				w.loopReplicas()
				if c.hears {
					w.checkContains(w.expect(time.Minute, "web no longer has an outage, but is flapping"), "is over after 1m2", "counts as flapping")
				}

				w.restart()
				w.expect(8 * time.Minute)
				w.checkContains(w.expect(time.Hour, "web is up again"), "web-2 is back and has been stable for 10m, after 1m2")
			})
		})
	}
}

func TestAnOutageEndsWhileItsServiceIsDegraded(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1", "web-2")
		w.take(time.Minute)
		w.crash("web-1", "web-2")
		w.take(time.Minute)
		w.mock.Take()

		w.register("web-3")
		w.checkContains(w.expect(time.Hour, "web no longer has an outage, but is degraded"), "is over after 1m", "degraded: 1 of 2")
	})
}

func TestASecondAbsenceHasItsOwnDuration(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.register("web-1")
		for range 2 {
			w.crash("web-1")
			w.expect(90*time.Second, "web is down")
			w.register("web-1")
			w.checkContains(w.expect(10*time.Second, "web is up again"), "web-1 is back after 1m30s")
		}
	})
}

func TestAFlappingCheckInAChat(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.flapCheck(2)
		w.mock.Take()

		w.flapCheck(4)
		w.checkContains(w.expect(soon, "web is down"), "500 Internal Server Error; it is flapping")
		w.checkContains(w.expect(time.Hour, "web is up again"), "web-1 passes its check again and has been stable for 10m, after 48s of repeated failures")
	})
}

func TestAFlappingCheckPagesAsFailing(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Filter.Critical = true
		w.register("web-1")
		w.flapCheck(6)
		w.checkContains(w.expect(soon, "rollcall critical: web is down"), "service web keeps failing its check")
	})
}
