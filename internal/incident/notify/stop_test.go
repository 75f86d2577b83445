package notify

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
)

var stopAdvice = []string{"rollcall incidents dismiss 1 --ns shop", "rollcall expect service web --min 0 --ns shop"}

func (w *world) serve(id string) {
	w.change(incident.Healthy, incident.NotEnded, incident.Details{Port: 80}, id)
}

// stopWeb stops the only server of the service web in the namespace shop.
func (w *world) stopWeb(withAgent bool) {
	w.ns = "shop"
	w.register("agent:n1")
	w.serve("web@n1")
	w.take(time.Minute)

	w.leave("web@n1")
	if withAgent {
		w.leave("agent:n1")
	}
}

func TestEveryFormatNamesTheCommandsForAStoppedService(t *testing.T) {
	for severity, withAgent := range map[string]bool{"critical": false, "warning": true} {
		test := func(w *world) {
			mail := new(mailbag)
			w.Receiver.Mailer = mail
			w.stopWeb(withAgent)
			w.take(time.Minute)

			text := strings.Join(w.mock.Take(), "") + mail.String()
			w.checkContains(text, stopAdvice...)
			w.checkContains(text, "rollcall shop "+severity+": web is down", "was stopped at")
			if got := strings.Count(text, "--min 0"); got != 1 {
				w.Errorf("got the advice %d times, want once:\n%s", got, text)
			}
		}

		for _, format := range []Format{Slack, Ntfy, Webhook, Email} {
			t.Run(string(format)+" "+severity, func(t *testing.T) { inWorld(t, format, test) })
		}
		for _, vendor := range append([]string{"pagerduty"}, chats...) {
			t.Run(vendor+" "+severity, func(t *testing.T) { withVendor(t, vendor, test) })
		}
	}
}

func TestAStoppedServiceIsOneAlertAndNoDeath(t *testing.T) {
	for severity, withAgent := range map[string]bool{"critical": false, "warning": true} {
		for _, uniform := range []bool{false, true} {
			inWorld(t, Alertmanager, func(w *world) {
				w.Receiver.Uniform = uniform
				labels := "RollcallTooFewInstances shop web " + severity
				w.stopWeb(withAgent)
				w.expectFiring(25 * time.Second)
				w.expectFiring(time.Minute, labels)
				w.checkContains(w.mock.Annotation(labels, "description"), append(stopAdvice, "web@n1 (web) was stopped at")...)

				w.serve("web@n1")
				w.expectFiring(time.Minute)
			})
		}
	}
}

func TestAStoppedServiceHasAReminderAndAnEnd(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Remind, w.Receiver.Filter.Causes = time.Hour, onlyMissing
		w.stopWeb(false)
		w.expect(time.Minute, "rollcall shop critical: web is down")
		w.checkContains(w.expect(time.Hour, "rollcall shop critical: reminder: service web is down: 0 of 1 instance healthy"), stopAdvice...)

		w.serve("web-2")
		w.expect(time.Minute, "rollcall shop: web is up again")
	})
}

func TestAStopThatIsOverHadNoMinimum(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.mock.Respond(http.StatusBadGateway, "")
		w.stopWeb(false)
		w.take(time.Minute)
		w.serve("web@n1")
		w.take(time.Minute)

		w.mock.Respond(0, "")
		w.expect(2*time.Minute, "rollcall shop critical: web was down and is up again")
	})
}
