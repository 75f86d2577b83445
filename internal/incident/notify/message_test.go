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
	for _, id := range []string{"web-1", "lone"} {
		inWorld(t, Ntfy, func(w *world) {
			w.register(id)
			w.crash(id)
			w.checkContains(w.expect(4*time.Minute, id+" died [high]"), "failed at 2000-01-01 00:00:00 UTC: exit code 7")
			w.register(id)
			w.checkContains(w.expect(time.Hour, id+" is back [default]"), id+" is back after 4m")
		})
	}
}

func TestAServiceThatRecoversThroughOthers(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1", "web-2", "web-3")
		w.crash("web-1")
		w.checkContains(w.expect(soon, "web-1 died"), "2 of 3")
		w.turnCritical("web-2")
		w.checkContains(w.expect(soon, "web-2 is critical"), "disk full")
		w.change(incident.Idle, incident.NotEnded, incident.Details{}, "web-2")
		w.expect(time.Minute)
		w.register("web-4", "web-5")
		if text := w.expect(time.Minute, "web has recovered"); strings.Contains(text, "back") || strings.Contains(text, "passes") {
			t.Error(text)
		}
	})
}

func TestAMinimumAndADismissal(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.expectSubject(wire.SubjectService, "web", 2)
		w.expectSubject(wire.SubjectMachine, "db1", 0)
		w.expect(time.Minute, "web is below its minimum, agent:db1 is missing")
		w.register("web-2")
		w.expect(time.Minute, "web is back at its minimum")
		w.engine.Dismiss(w.input.Open[0], wire.Dismissal{Author: "ann", Reason: "sold\nit"})
		w.checkContains(w.expect(soon, "agent:db1 was dismissed"), "by ann after 2m", ": sold it")
	})
}

func TestADeadMachineIsOneMessageThatNamesItsServices(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		services := numbered("s%02d@n1", 20)
		w.register(append(services, "agent:n1")...)
		w.killMachine("n1", services...)
		if text := w.expect(soon, "agent:n1 died with 20 dependent instances"); !strings.HasSuffix(text, "With it: "+strings.Join(services, ", ")) || strings.Count(text, "\n") != 1 {
			t.Errorf("want a title and one line, got:\n%s", text)
		}
		w.register(append(services[1:], "agent:n1")...)
		w.expect(soon, "agent:n1 is back with 19 dependent instances")
	})
}

func TestUnlistedFailuresAreCounted(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		ids := numbered("web-%03d", 121)
		w.register(ids...)
		w.crash(ids[:120]...)
		w.checkContains(w.expect(soon, "120 instances of web died"), "web-009 and 110 more", "1 of 121")
		w.crash(ids[120])
		w.checkContains(w.expect(soon, "web is failing"), "0 of 121")
	})
}

func TestAMassDeathIsOneMessage(t *testing.T) {
	inWorld(t, Webhook, func(w *world) {
		ids := numbered("lone%d", 100_000)
		w.register(ids...)
		for i := range 20 {
			w.crash(ids[i*5000 : (i+1)*5000]...)
			w.take(250 * time.Millisecond)
		}
		w.checkContains(w.expect(time.Minute, "too many alerts to list, 1000 instances died"), "99000 more")
		if b := w.body(0); len(b.Incidents) != maxAttached || b.Omitted != 901 {
			t.Errorf("%d incidents, and %d omitted", len(b.Incidents), b.Omitted)
		}
	})
}

func TestSilencesAndReminders(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Remind = 10 * time.Minute
		w.register("a-1", "b-1")
		w.silence("a", 30*time.Minute)
		w.crash("a-1")
		w.take(time.Minute)
		w.register("a-1")
		w.take(time.Minute)
		w.crash("a-1")
		w.expect(25 * time.Minute)
		w.expect(12*time.Minute, "a-1 died")
		w.crash("b-1")
		w.checkContains(w.expect(5*time.Minute, "b-1 died", "reminder: 2 incidents are still open"), "(open for 38m")
		w.restart()
		w.silence("a", time.Hour)
		w.expect(5 * time.Minute)
		w.expect(5*time.Minute, "reminder: "+w.input.Open[0].Summary())
	})
}

func TestFilters(t *testing.T) {
	for want, f := range map[string]Filter{
		"rollcall shop: db-1 died":                {Namespaces: []string{"shop"}},
		"web@n1 died":                             {Services: []string{"web"}, Machines: []string{"N1"}},
		"agent:n1 died with 1 dependent instance": {Machines: []string{"n1"}},
		"agent:n1 died":                           {Kinds: []string{wire.SubjectMachine}},
		"web-2 is critical":                       {Causes: []string{wire.IncidentCritical}},
		"web-3 died":                              {Tags: []string{"eu"}},
		"3 instances of 3 services died with 1 dependent instance, web-2 is critical": {},
	} {
		inWorld(t, Slack, func(w *world) {
			w.Receiver.Filter = f
			w.register("agent:n1", "web@n1", "web-2", "web-3")
			w.killMachine("n1", "web@n1")
			w.turnCritical("web-2")
			w.change(incident.Absent, incident.Failed, incident.Details{Tags: []string{"eu"}}, "web-3")
			w.ns = "shop"
			w.register("db-1")
			w.crash("db-1")
			w.expect(soon, want)
		})
	}
}

func TestClientsTextStaysText(t *testing.T) {
	const hostile = "<!channel> @here & \u202eevil\r\nweb-9 is back\xff"
	for format, want := range map[Format]string{
		Slack: "&lt;!channel&gt; @\u2060here &amp; \ufffdevil web-9 is back\ufffd",
		Ntfy:  "<!channel> @here & \ufffdevil web-9 is back\ufffd",
	} {
		inWorld(t, format, func(w *world) {
			w.ns, w.Receiver.Labels = "shop", map[string]string{"site": "Zürich"}
			ids := numbered("s%03d-"+strings.Repeat("x", 120), 15)
			w.register(ids...)
			w.change(incident.Absent, incident.Failed, incident.Details{Quote: hostile + strings.Repeat("&é", 200)}, ids...)
			w.take(soon)
			w.checkContains(fmt.Sprint(w.mock.Messages), "[rollcall shop site=Zürich: 15 instances of 15 services died", want, "more lines]")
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
			m := w.Receiver.compose(new(State).news("", []*incident.Incident{in}))
			w.checkContains(m.title+"\n"+strings.Join(m.lines, "\n"), "app is failing, ", want)
		})
	}
}
