package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

const (
	web1Warning = "RollcallInstanceDied web-1 default web warning"
	webOutage   = "RollcallTooFewInstances default web critical"
)

func TestAPhoneHearsOnlyOfOutages(t *testing.T) {
	inWorld(t, Ntfy, func(w *world) {
		w.Receiver.Filter.Critical, w.Receiver.Remind = true, time.Hour
		w.register("web-1", "web-2", "lone")
		w.expect(time.Minute)
		w.crash("web-1", "lone")
		w.expect(20 * time.Second)
		w.register("lone")
		w.expect(2 * time.Hour)
		w.crash("web-2")
		w.expect(30 * time.Second)
		w.checkContains(w.expect(soon, "rollcall critical: web is down [high]"), "exit code 7", "0 of 2")
		w.expect(time.Hour, "rollcall critical: reminder: service web is down: 0 of 2 instances healthy [high]")
		w.restart()
		w.register("web-3")
		w.checkContains(w.expect(3*time.Hour, "web no longer has an outage, but is degraded [default]"), "with 1 healthy instance after 1h")
		w.register("web-4")
		w.expect(time.Hour)
	})
}

func TestPrioritiesFollowTheSeverityUnlessUniform(t *testing.T) {
	for option, want := range map[bool][]string{
		false: {"instance lone is dead [high]"},
		true:  {"rollcall warning: instance lone is dead [default]", "rollcall critical: instance lone is dead [high]"},
	} {
		inWorld(t, Ntfy, func(w *world) {
			w.Receiver.Uniform = !option
			w.register("lone")
			w.crash("lone")
			w.expect(time.Hour, want...)
		})
	}
}

func TestLabelsFollowTheSeverityUnlessUniform(t *testing.T) {
	for _, c := range []struct {
		bySeverity, critical bool
		first, later         []string
	}{
		{first: []string{web1Died}, later: []string{web1Died}},
		{bySeverity: true, first: []string{web1Warning}, later: []string{web1Warning, webOutage}},
		{critical: true, later: []string{webOutage}},
	} {
		inWorld(t, Alertmanager, func(w *world) {
			w.Receiver.Uniform, w.Receiver.Filter.Critical = !c.bySeverity, c.critical
			w.register("web-1")
			w.crash("web-1")
			w.expectFiring(soon, c.first...)
			w.expectFiring(time.Minute, c.later...)
			w.restart()
			w.expectFiring(10*time.Minute, c.later...)
			w.register("web-1")
			w.expectFiring(time.Minute)
		})
	}
}

func TestGoodNewsIsQuietOrOff(t *testing.T) {
	for resolved, want := range map[Resolved][]string{ResolvedQuiet: {"instance lone is up again [low]"}, ResolvedOff: nil} {
		inUniformWorld(t, Ntfy, func(w *world) {
			w.Receiver.Resolved = resolved
			w.Receiver.Target.Header = map[string][]string{"Priority": {"max"}}
			w.register("lone")
			w.crash("lone")
			w.expect(time.Minute, "instance lone is dead [max]")
			w.register("lone")
			w.expect(time.Minute, want...)
		})
	}
}

func TestFindings(t *testing.T) {
	certificate := incident.Found{
		Finding: incident.Finding{Source: wire.SourceCertificate, Text: "expires tomorrow", Warning: true}, NS: wire.DefaultNS,
		Subject: wire.Subject{Kind: wire.SubjectInstance, Name: "web@n1"}, Member: incident.NewMember("web@n1", "web", "agent:n1", []string{"eu"}),
	}
	chat := incident.Found{
		Finding: incident.Finding{Source: wire.SourceReceiver, Text: "fails: 404"}, NS: wire.DefaultNS, Subject: wire.Subject{Kind: wire.SubjectNode, Name: "chat"},
	}
	for name, c := range map[string]struct {
		filter     Filter
		begin, end string
	}{
		"all":   {Filter{}, "rollcall critical: receiver chat keeps failing; certificate of web@n1 is expiring", "receiver chat has stopped failing; certificate of web@n1 was renewed or removed"},
		"phone": {Filter{Critical: true}, "rollcall critical: receiver chat keeps failing", "receiver chat has stopped failing"},
		"chat":  {Filter{}, "rollcall warning: certificate of web@n1 is expiring", "certificate of web@n1 was renewed or removed"},
		"eu":    {Filter{Tags: []string{"eu"}}, "rollcall warning: certificate of web@n1 is expiring", "certificate of web@n1 was renewed or removed"},
	} {
		inWorld(t, Slack, func(w *world) {
			w.Receiver.Name, w.Receiver.Filter = name, c.filter
			w.register("web@n1")
			for range 2 {
				w.engine.SetFindings(wire.SourceCertificate, []incident.Found{certificate})
				w.engine.SetFindings(wire.SourceReceiver, []incident.Found{chat})
				w.take(time.Minute)
			}
			if text := w.expect(time.Hour, c.begin); name == "all" && !strings.Contains(text, "receiver chat fails: 404\ncertificate of web@n1 expires tomorrow") {
				t.Error(text)
			}
			w.engine.SetFindings(wire.SourceCertificate, nil)
			w.engine.SetFindings(wire.SourceReceiver, nil)
			w.expect(time.Minute, c.end)
		})
	}
}

func TestCertificatesThatAlternateFloodNobody(t *testing.T) {
	expiring := []incident.Found{{
		Finding: incident.Finding{Source: wire.SourceCertificate, Text: "expires tomorrow", Warning: true}, NS: wire.DefaultNS,
		Subject: wire.Subject{Kind: wire.SubjectInstance, Name: "web"},
	}}
	inWorld(t, Slack, func(w *world) {
		for range 20 {
			w.engine.SetFindings(wire.SourceCertificate, expiring)
			w.take(time.Minute)
			w.engine.SetFindings(wire.SourceCertificate, nil)
			w.take(time.Minute)
		}
		const begins, ends = "rollcall warning: certificate of web is expiring", "certificate of web was renewed or removed"
		w.expect(time.Hour, begins, ends, begins, ends, begins, ends)
	})
}

func TestThePageOfACrashLoopNamesItsService(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Filter.Critical = true
		for range 10 {
			w.register("web-1")
			w.take(5 * time.Second)
			w.crash("web-1")
			w.take(time.Second)
		}
		w.expect(soon, "rollcall critical: web keeps failing")
	})
}

func TestTheChatHearsWhatMakesAnOutage(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("lone")
		w.turnCritical("lone")
		w.expect(time.Minute, "rollcall warning: instance lone is unhealthy", "rollcall critical: instance lone is unhealthy")
		for i := range 10 {
			w.register("web-1")
			w.take(5 * time.Second)
			if i == 4 {
				w.mock.Take() // the first deaths
			}
			w.crash("web-1")
			w.take(time.Second)
		}
		w.expect(soon, "rollcall critical: web keeps failing")
	})
}

func TestAPlainChatHearsOfEachReturnOnce(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.register("web-1")
		for range 2 {
			w.crash("web-1")
			w.expect(2*time.Minute, "web is down")
			w.register("web-1")
			w.expect(soon, "web is up again")
		}
		w.expect(time.Hour) // the end of the outage is no news
	})
}

func TestAQuickRestartOfOneReplicaIsOnlyAWarning(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.register("web-1", "web-2", "web-3")
		w.take(time.Minute)

		w.crash("web-1")
		w.take(2 * time.Second)
		w.register("web-1")
		w.expectFiring(soon, web1Warning)
		w.expectFiring(time.Minute)
	})
}

// Alertmanager would take the resolved alert of the outage for that of the warning.
func TestAFixedSeverityMakesOneAlertOfAWarningAndItsOutage(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.Receiver.Labels = map[string]string{"severity": "page"}
		w.register("lone")
		w.crash("lone")
		w.expectFiring(time.Minute, "RollcallInstanceDied lone default page")
		if got := len(w.sender.board.alerts); got != 1 {
			w.Errorf("got %d alerts in a post, want 1", got)
		}

		w.register("lone")
		w.expectFiring(time.Minute)
	})
}

func TestAlertmanagerKeepsAnAlertWhileItsSeverityChanges(t *testing.T) {
	inUniformWorld(t, Alertmanager, func(w *world) {
		w.register("web-1")
		w.crash("web-1")
		w.expectFiring(time.Hour, web1Died)

		w.Receiver.Uniform = false
		w.restart()
		w.expectFiring(soon, web1Died, web1Warning, webOutage)
		w.expectFiring(validFor, web1Warning, webOutage)

		w.register("web-1")
		w.expectFiring(time.Minute)
	})
}

func TestAChatThatTurnsToSeveritiesGetsOneMessageForAllOutages(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.register("a-1", "b-1", "c-1", "c-2")
		w.take(time.Minute)
		w.crash("a-1", "b-1", "c-1")
		w.expect(10*time.Minute, "a and b are down; c is degraded")

		w.Receiver.Uniform = false
		w.restart()
		w.expect(time.Hour, "rollcall critical: a and b are down")
	})
}

func TestChatsColourAWarningAndAnOutageDifferently(t *testing.T) {
	for vendor, colours := range map[string][2]string{"discord": {"15844367", "15158332"}, "teams": {`"warning"`, `"attention"`}} {
		withVendor(t, vendor, func(w *world) {
			for i, critical := range []bool{false, true} {
				m := message{trouble: true}
				w.Receiver.entitle(&m, "web is down", critical)
				w.checkContains(string(w.Receiver.templateRequest(m, "", "").body), `"color":`+colours[i])
			}
		})
	}
}

func TestMissedEventsAreAWarning(t *testing.T) {
	inWorld(t, Ntfy, func(w *world) {
		w.sender.Raise(Gap, "some")
		w.expect(soon, "rollcall warning: events were missed [default]")
	})
}
