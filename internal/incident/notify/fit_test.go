package notify

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
)

func TestALongMessageLosesDetailsBeforeNames(t *testing.T) {
	for _, format := range []Format{Slack, Ntfy, Webhook} {
		inWorld(t, format, func(w *world) {
			w.Receiver.Remind = time.Hour
			degraded := numbered("a%03d-1", 150)
			w.register(slices.Concat(degraded, numbered("a%03d-2", 150), []string{"zoo-1"})...)
			w.take(time.Minute)
			w.crash(append(degraded, "zoo-1")...)
			w.take(soon)
			text := strings.Join(w.mock.Take(), "")
			w.checkContains(text, "\nzoo is down\n150 services are degraded: "+strings.Join(numbered("a%03d", 150), ", "), strings.Join(degraded, ", "), "\nzoo-1 (zoo) failed at", "more lines")
			w.take(time.Hour)
			w.checkContains(strings.Join(w.mock.Take(), ""), "Still open: zoo, ", "a000", "a149", "\nservice zoo is down")
		})
	}
}

func TestALongMessageNamesTheInstancesOfOneService(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		failed := slices.Concat(numbered("a%03d-1", 60), numbered("web-%d", 7))
		w.register(failed...)
		w.crash(failed...)
		w.take(soon)
		w.checkContains(strings.Join(w.mock.Take(), ""), failed...)
	})
}

func TestTheNamesOfWarningsGiveWayBeforeThoseOfOutages(t *testing.T) {
	inWorld(t, Webhook, func(w *world) {
		w.Receiver.MaxText = 300
		degraded, down := numbered("a%03d-1", 150), numbered("zoo%d-1", 10)
		w.register(slices.Concat(degraded, numbered("a%03d-2", 150), down)...)
		w.crash(slices.Concat(degraded, down)...)
		w.take(soon)
		text := w.body(0).Text
		if w.checkContains(text, strings.Join(numbered("zoo%d", 10), ", "), "a000", " more\n"); len(text) > 300 || strings.Contains(text, "exit code") {
			t.Error(text)
		}
	})
}

func TestALongMessageNamesMachinesBeforeTheirServices(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		machines := numbered("z%02d", 5)
		for _, name := range machines {
			services := numbered("a"+name+"shop%d@"+name, 100)
			w.change(incident.Healthy, incident.NotEnded, incident.Details{}, append(services, "agent:"+name)...)
			w.killMachine(name, services...)
		}
		w.take(soon)
		w.checkContains(strings.Join(w.mock.Take(), ""), "dead: z00, z01, z02, z03, z04\n500 services are down: az00shop")
	})
}

type partialMailer struct{ sent int }

func (*partialMailer) Host() string { return "mail.example" }

func (m *partialMailer) Send(context.Context, string, string) error {
	m.sent++
	return &PartialError{Reason: "refused ann"}
}

func TestAMailThatReachesSomeIsReportedAndNotRepeated(t *testing.T) {
	inUniformWorld(t, Email, func(w *world) {
		var reported error
		mailer := new(partialMailer)
		w.Receiver.Mailer, w.sender.Report = mailer, func(err error) { reported = err }
		w.register("lone")
		w.crash("lone")
		w.take(time.Minute)
		w.restart()
		w.take(time.Minute)
		if _, ok := errors.AsType[*PartialError](reported); !ok || mailer.sent != 1 {
			t.Errorf("%d mails, and the report %v", mailer.sent, reported)
		}
	})
}
