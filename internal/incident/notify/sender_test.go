package notify

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
)

func TestANewReceiverHearsOnlyOfOpenIncidents(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.register("a-1", "b-1", "b-2")
		w.crash("a-1", "b-1", "b-2")
		w.register("a-1", "b-1")
		w.take(time.Minute)
		w.stored, w.mock.Messages = nil, nil
		w.restart()
		w.expect(time.Minute, "b is degraded")
		w.restart()
		w.expect(time.Minute)
	})
}

func TestASuccessorRepeatsTheMessageInFlightWithItsKey(t *testing.T) {
	inUniformWorld(t, Webhook, func(w *world) {
		w.register("a-1")
		before := w.stored
		w.crash("a-1")
		w.expect(soon, "a is down")
		w.stored = before
		w.restart()
		w.expect(soon, "a is down")
		w.register("a-1")
		w.expect(soon, "a is up again")
		if w.mock.Keys[0] != w.mock.Keys[1] || w.mock.Keys[1] == w.mock.Keys[2] || w.body(2).Incidents[0].Step <= w.body(1).Incidents[0].Step {
			t.Errorf("%q %s", w.mock.Keys, w.mock.Bodies)
		}
	})
}

func TestRetries(t *testing.T) {
	for _, c := range []struct {
		status     int
		retryAfter string
		attempts   int // in 20 minutes
		text, log  string
	}{
		{http.StatusServiceUnavailable, "", 25, "exit code 7", "503 Service Unavailable: no way to /***/"},
		{http.StatusTooManyRequests, "300", 4, "exit code 7", "next try in 5m"},
		{http.StatusNotFound, "", 20, "exit code 7", "404"},
		{http.StatusBadRequest, "", 20, "refused the details", "400"},
		{-1, "", 17, "exit code 7", "took longer than the timeout of 30s"},
	} {
		inUniformWorld(t, Slack, func(w *world) {
			w.register("a-1", "b-1")
			w.mock.Respond(c.status, c.retryAfter)
			w.crash("a-1")
			w.expect(10 * time.Minute)
			w.crash("b-1")
			w.register("a-1")
			w.expect(10 * time.Minute)
			if log := w.log.String(); w.mock.Attempts != c.attempts || strings.Contains(log, "hush") || !strings.Contains(log, c.log) {
				w.Errorf("%d attempts, want %d:\n%s", w.mock.Attempts, c.attempts, log)
			}
			w.mock.Respond(0, "")
			w.checkContains(w.expect(5*time.Minute, "b is down; a had a failure and is up again"), c.text)
		})
	}
}

func TestALimitOnTries(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.Receiver.Tries, w.Receiver.Advice = 3, "check --post"
		w.mock.Respond(http.StatusGone, "")
		w.register("a-1")
		w.crash("a-1")
		w.expect(soon)
		w.checkContains(fmt.Sprint(w.err), "failed once: receiver.example responded with 410 Gone", "; check --post")
		w.Receiver.SkipFailed = true
		w.expect(time.Minute)
		w.mock.Respond(0, "")
		w.register("a-1")
		w.expect(2*time.Minute, "a is up again")
	})
}

func TestNotices(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.sender.Raise(Blind, "no leader")
		w.sender.Raise(Gap, "gone")
		w.sender.Resolve(Gap, "")
		w.expect(soon, "rollcall critical: cannot follow the cluster; events were missed")
		w.restart()
		w.sender.Raise(Blind, "no leader")
		w.expect(soon)
		w.sender.Resolve(Blind, "fine")
		w.expect(time.Minute, "the cluster is back")
		if err := w.Receiver.SendTest(w.Context(), "hello"); err != nil {
			t.Fatal(err)
		}
		w.expect(0, "test message")
	})
}

func TestEndsThatWereDeliveredAreNotRead(t *testing.T) {
	for _, format := range []Format{Slack, Alertmanager} {
		inWorld(t, format, func(w *world) {
			w.register("a-1", "b-1")
			w.crash("a-1")
			w.register("a-1")
			w.take(time.Minute)
			w.input.Ended = append(w.input.Ended, make([]*incident.Incident, 20_000)...) // reading one panics
			w.crash("b-1")
			w.take(time.Minute)
		})
	}
}
