package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

func TestADeathAndAReturnWithItsDuration(t *testing.T) {
	for id, want := range map[string][2]string{"web-1": {"web is down", "web is up again"}, "lone": {"instance lone is dead", "instance lone is up again"}} {
		inUniformWorld(t, Ntfy, func(w *world) {
			w.register(id)
			w.crash(id)
			w.checkContains(w.expect(4*time.Minute, want[0]+" [high]"), "failed at 2000-01-01 00:00:00 UTC: exit code 7")
			w.register(id)
			w.checkContains(w.expect(time.Hour, want[1]+" [default]"), want[1]+" after 4m")
		})
	}
}

func TestAServiceThatRecoversThroughOthers(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1", "web-2", "web-3")
		w.crash("web-1")
		w.checkContains(w.expect(soon, "rollcall warning: web is degraded"), "2 of 3")
		w.turnCritical("web-2")
		w.checkContains(w.expect(soon, "rollcall warning: web is degraded"), "disk full")
		w.change(incident.Idle, incident.NotEnded, incident.Details{}, "web-2")
		w.expect(time.Minute)
		w.register("web-4", "web-5")
		if text := w.expect(time.Minute, "web is up again"); strings.Contains(text, "back") || strings.Contains(text, "passes") {
			t.Error(text)
		}
	})
}

func TestAMinimumAndADismissal(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.expectSubject(wire.SubjectService, "web", 2)
		w.expectSubject(wire.SubjectMachine, "db1", 0)
		w.expect(time.Minute, "rollcall critical: machine db1 is missing; web is degraded")
		w.register("web-2")
		w.expect(time.Minute, "web is up again")
		w.engine.Dismiss(w.input.Open[0], wire.Dismissal{Author: "ann", Reason: "sold\nit"})
		w.checkContains(w.expect(soon, "machine db1 was dismissed"), "by ann after 2m", ": sold it")
	})
}

func TestADeadMachineIsOneMessageThatNamesItsServices(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		services := numbered("s%02d@n1", 20)
		w.register(append(services, "agent:n1")...)
		w.killMachine("n1", services...)
		if text := w.expect(soon, "machine n1 is dead, and with it s00, s01, s02 and 17 more services are down"); !strings.HasSuffix(text, "With it: "+strings.Join(services, ", ")) || strings.Count(text, "\n") != 2 {
			t.Errorf("want a title, the services and one line, got:\n%s", text)
		}
		w.register(append(services[1:], "agent:n1")...)
		w.expect(soon, "machine n1 is up again; s01, s02, s03 and 16 more services are up again")
	})
}

func TestUnlistedFailuresAreCounted(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		ids := numbered("web-%03d", 121)
		w.register(ids...)
		w.crash(ids[:120]...)
		w.checkContains(w.expect(soon, "rollcall warning: web is degraded"), "web-009 and 110 more", "1 of 121")
		w.crash(ids[120])
		w.checkContains(w.expect(soon, "rollcall warning: web is down"), "0 of 121")
	})
}

func TestAMassDeathIsOneMessage(t *testing.T) {
	inUniformWorld(t, Webhook, func(w *world) {
		ids := numbered("lone%d", 100_000)
		w.register(ids...)
		for i := range 20 {
			w.crash(ids[i*5000 : (i+1)*5000]...)
			w.take(250 * time.Millisecond)
		}
		w.checkContains(w.expect(time.Minute, "namespace default is full of incidents; instances lone0, lone1, lone10 and 997 more are dead"), "99000 more")
		if b := w.body(0); len(b.Incidents) != maxAttached || b.Omitted != 901 {
			t.Errorf("%d incidents, and %d omitted", len(b.Incidents), b.Omitted)
		}
	})
}

func TestSilencesAndReminders(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.Receiver.Remind = 10 * time.Minute
		w.register("a-1", "b-1")
		w.silence("a", 30*time.Minute)
		w.crash("a-1")
		w.take(time.Minute)
		w.register("a-1")
		w.take(time.Minute)
		w.crash("a-1")
		w.expect(25 * time.Minute)
		w.expect(12*time.Minute, "a is down")
		w.crash("b-1")
		w.checkContains(w.expect(5*time.Minute, "b is down", "reminder: 2 incidents are still open"), "(open for 38m")
		w.restart()
		w.silence("a", time.Hour)
		w.expect(5 * time.Minute)
		w.expect(5*time.Minute, "reminder: "+w.input.Open[0].Summary())
	})
}

func TestFilters(t *testing.T) {
	for _, c := range []struct {
		filter       Filter
		title, names string
	}{
		{Filter{Namespaces: []string{"shop"}}, "rollcall shop: db is down", "db-1"},
		{Filter{Services: []string{"web"}, Machines: []string{"N1"}}, "web is down", "web@n1"},
		{Filter{Machines: []string{"n1"}}, "machine n1 is dead, and with it web is down", "web@n1"},
		{Filter{Kinds: []string{wire.SubjectMachine}}, "machine n1 is dead", ""},
		{Filter{Causes: []string{wire.IncidentCritical}}, "web is down", "web-2"},
		{Filter{Tags: []string{"eu"}}, "web is down", "web-3"},
		{Filter{}, "machine n1 is dead; web and [shop] db are down", "web@n1 web-2 web-3 db-1"},
	} {
		inUniformWorld(t, Slack, func(w *world) {
			w.Receiver.Filter = c.filter
			w.register("agent:n1", "web@n1", "web-2", "web-3")
			w.killMachine("n1", "web@n1")
			w.turnCritical("web-2")
			w.change(incident.Absent, incident.Failed, incident.Details{Tags: []string{"eu"}}, "web-3")
			w.ns = "shop"
			w.register("db-1")
			w.crash("db-1")

			text := w.expect(soon, c.title)
			for _, id := range []string{"web@n1", "web-2", "web-3", "db-1"} {
				if strings.Contains(text, id) != strings.Contains(c.names, id) {
					t.Errorf("want only %q in:\n%s", c.names, text)
				}
			}
		})
	}
}

func TestClientsTextStaysText(t *testing.T) {
	const hostile = "<!channel> @here & \u202eevil\r\nweb-9 is back\xff"
	for format, want := range map[Format]string{
		Slack: "&lt;!channel&gt; @\u2060here &amp; \ufffdevil web-9 is back\ufffd",
		Ntfy:  "<!channel> @\u2060here & \ufffdevil web-9 is back\ufffd",
	} {
		inWorld(t, format, func(w *world) {
			w.ns, w.Receiver.Labels = "shop", map[string]string{"site": "Zürich"}
			ids := numbered("s%03d-"+strings.Repeat("x", 120), 15)
			w.register(ids...)
			w.change(incident.Absent, incident.Failed, incident.Details{Quote: hostile + strings.Repeat("&é", 200)}, ids...)
			w.take(soon)
			w.checkContains(fmt.Sprint(w.mock.Messages), "[rollcall shop warning site=Zürich: s000, s001, s002 and 12 more services are down", want, "more lines]")
		})
	}
}

// A later version may write these without a new rules level.
func TestUnknownCausesAndOutcomesAreNoRecovery(t *testing.T) {
	for outcome, want := range map[string]string{"merged": "instance app has ended", wire.OutcomeDismissed: "instance app was dismissed"} {
		inWorld(t, Webhook, func(w *world) {
			failure := incident.Failure{Failure: wire.Failure{ID: "app", Cause: "slow", Text: "app is slow"}, Reported: 1}
			in := &incident.Incident{
				NS: w.ns, Subject: wire.Subject{Kind: wire.SubjectInstance, Name: "app"}, Cause: "slow", Outcome: outcome,
				Failures: []incident.Failure{failure}, Reported: 1, Worsened: 1, Ended: 1,
			}
			m := w.Receiver.compose(new(State).news(&w.Receiver, []*incident.Incident{in}))
			w.checkContains(m.title+"\n"+strings.Join(m.lines, "\n"), "instance app had a failure and "+strings.TrimPrefix(want, "instance app "), want)
		})
	}
}
