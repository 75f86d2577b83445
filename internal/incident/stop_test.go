package incident_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestServiceStaysExpected(t *testing.T) {
	const (
		one     = "server web-1; 5m; "
		stopped = one + "leave web-1; 31s; news: web-1 missing; paged: service web; "
		quiet   = "1h; news:; paged:; open:; ended:"
	)
	for name, script := range map[string]string{
		"a release that never comes up pages": one + `leave web-1; 29s; news:; open:; 2s; news: web-1 missing; paged: service web; open: service web missing 0/1`,
		"also after a drain":                  one + `drain web-1; 10m; leave web-1; 29s; paged:; 2s; paged: service web`,
		"also if it was up only briefly":      `server web-1; 2s; leave web-1; 31s; paged: service web`,
		"the last of several counts":          `server web-1 web-2; 5m; leave web-1; 1h; news:; leave web-2; 31s; news: web-2 missing; paged: service web`,
		"a drained server is not healthy":     `server web-1 web-2; 5m; drain web-1; leave web-2; 31s; paged: service web`,
		"a worker stands in for no server":    one + `up web-worker; 1m; leave web-1; 31s; paged: service web`,
		"nor under a declared minimum":        one + `up web-worker; expect service web min=1; 1m; leave web-1; 31s; paged: service web`,
		"a migration ends nothing":            one + `leave web-1; up web-migrate; 5s; leave web-migrate; 26s; paged: service web`,
		"a server that loses its address":     one + `up web-1; 31s; paged: service web`,
		"a container that is not restarted":   one + `recycle web-1; 31s; paged: service web`,
		"the grace begins at the stop":        one + `leave web-1; 20s; broken web-2; news: web-2 died; 9s; paged:; 2s; paged: service web`,
		"so it does for a slow release":       one + `leave web-1; 20s; booting web-2; 9s; paged:; 2s; paged: service web`,
		"a steady server ends the outage":     stopped + `server web-2; 29s; paged:; 2s; paged: service web recovered; open:`,
		"an aborted one does not":             stopped + `server web-2; 5s; leave web-2; 1h; paged:; open: service web missing 0/1`,

		"a deploy within the grace is quiet": one + `leave web-1; 28s; server web-2; ` + quiet,
		"so is a drain":                      one + `drain web-1; ` + quiet,
		"and a stop under a kept drain":      one + `keep web-1; drain web-1; leave web-1; ` + quiet,
		"and a success":                      one + `finish web-1; ` + quiet,
		"and a worker":                       `up etl-1; 5m; leave etl-1; ` + quiet,
		"and a server without a service":     `server app; 5m; leave app; ` + quiet,
		"and one that never was healthy":     `booting web-1; 5s; leave web-1; ` + quiet,
		"and a service that scales to zero":  `expect service web min=0; ` + one + `leave web-1; ` + quiet,
		"a declared id pages alone":          one + `expect instance web-1; leave web-1; 1h; paged: instance web-1; open: instance web-1 missing 0/1`,
		"a declared grace counts":            one + `expect service web min=1 grace=2m; leave web-1; 119s; paged:; 2s; paged: service web`,

		"a dismissal retires the service": stopped + `dismiss; 1s; paged: service web dismissed; 1h; paged:; open:`,
		"until it runs again":             stopped + `dismiss; 1h; paged: service web dismissed; server web-2; 1m; leave web-2; 31s; paged: service web`,
		"a minimum of 0 ends the outage":  stopped + `expect service web min=0; 1s; paged: service web withdrawn; open:`,
		"so does the deletion of an expectation": one + `expect service web min=1; leave web-1; 31s; paged: service web
			withdraw service web; 1s; paged: service web withdrawn; 1h; open:`,
		"also within the grace":           one + `expect service web min=1; leave web-1; 5s; open:; withdraw service web; ` + quiet,
		"but not its change":              one + `up web-worker; expect service web min=1; leave web-1; 5s; expect service web min=1 grace=1m; 1m; paged: service web`,
		"so does a later success":         stopped + `finish web-2; 2s; paged: service web finished; 1h; open:`,
		"a stop after that is news again": stopped + `server web-2 web-3; finish web-2; leave web-3; 1h; open: service web missing 0/1`,

		"a silence of the service covers it": one + `silence service web 1h; leave web-1; 59m; news:; paged:; 2m; paged: service web`,
		"so does one of the drained server":  one + `silence tag tag-web-1 1h; drain web-1; 1m; leave web-1; 58m; news:; paged:; 2m; paged: service web`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestLastServerLeavesWithItsAgent(t *testing.T) {
	const (
		one    = "agent db1; serves db1 pg-1; 5m; "
		warned = one + "leave agent:db1; 29s; news:; 2s; news: pg-1 missing; "
	)
	for name, script := range map[string]string{
		"it is only a warning":             warned + `1h; news:; paged:; open: service pg missing 0/1`,
		"also just before the agent":       one + `leave pg-1; 10s; leave agent:db1; 1h; news: pg-1 missing; paged:`,
		"but not long before":              one + `leave pg-1; 31s; paged: service pg; leave agent:db1; 1h; paged:; open: service pg missing 0/1`,
		"nor after an earlier stop":        one + `leave agent:db1; 5s; agent db1; serves db1 pg-1; 1m; leave pg-1; 31s; paged: service pg`,
		"a quick restart is quiet":         one + `leave agent:db1; 20s; agent db1; serves db1 pg-1; 1h; news:; ended:`,
		"the return ends it":               warned + `5m; agent db1; serves db1 pg-1; 2s; news: pg-1 back, service pg recovered; paged:`,
		"a failed return pages":            warned + `agent db1; booting pg-1; 31s; paged: service pg`,
		"so does a later stop":             warned + `agent db1; serves db1 pg-2; 5s; leave pg-2; 31s; paged: service pg`,
		"a silence of the machine counts":  one + `silence machine db1 1h; leave agent:db1; 59m; news:; 2m; news: pg-1 missing; paged:`,
		"a declared service still pages":   one + `expect service pg min=1; leave agent:db1; 31s; paged: service pg`,
		"a later declaration pages":        warned + `expect service pg min=1; 31s; paged: service pg`,
		"a replica elsewhere keeps it all": one + `agent db2; serves db2 pg-2; leave agent:db1; 1h; news:; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestLastServerOfAHostLeavesAroundItsAgent(t *testing.T) {
	const (
		one    = "hosts n1 db1; listens pg-1 db1; 5m; "
		warned = "31s; news: pg-1 missing; 1h; paged:"
		paged  = "31s; paged: service pg"
	)
	for name, script := range map[string]string{
		"just before it":         one + "leave pg-1; 2s; leave agent:n1; " + warned,
		"after it":               one + "leave agent:n1; 90s; leave pg-1; " + warned,
		"after a quick reboot":   one + "leave agent:n1; 5s; leave pg-1; 20s; hosts n1 db1; " + warned,
		"long after it":          one + "leave agent:n1; 3m; leave pg-1; " + paged,
		"after its restart":      one + "leave agent:n1; 5s; hosts n1 db1; 5s; leave pg-1; " + paged,
		"beside another's agent": one + "hosts n2 db2; leave pg-1 agent:n2; " + paged,
	} {
		t.Run(name, func(t *testing.T) { runOnHosts(t, script) })
	}
}

func TestInstanceThatItsFileHasLostIsRetired(t *testing.T) {
	const (
		one   = "agent db1; serves db1 pg-1; 5m; "
		paged = one + "critical pg-1; 1m; paged: service pg; "
	)
	for name, script := range map[string]string{
		"a healthy one is quiet":          one + `retire pg-1; 1h; news:; open:; ended:`,
		"a failing one ends its outage":   paged + `retire pg-1; 2s; paged: service pg retired; 1h; open:`,
		"also after the end of its lease": paged + `leave agent:db1; 1m; agent db1; retire pg-1; 2s; paged: service pg retired; open:`,
		"a stopped one ends its warning":  one + `leave agent:db1; 1m; news: pg-1 missing; agent db1; retire pg-1; 2s; news: service pg retired; open:`,
		"a failing replica":               one + `server pg-2; 1m; critical pg-1; 1m; retire pg-1; 2s; open:; 1h; paged:`,
		"a healthy replica ends nothing":  one + `server pg-2; 1m; critical pg-1; 1m; retire pg-2; 1h; open: service pg critical 0/2`,
		"both do":                         one + `server pg-2; 1m; critical pg-1; 1m; retire pg-2 pg-1; 2s; open:`,
		"a declared service has to run":   `expect service pg min=1; ` + paged + `retire pg-1; 1h; open: service pg critical 0/1`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestStoppedServiceSaysHowToEndItsIncident(t *testing.T) {
	p := newPlayer(t, "server web-1; 1m; leave web-1; 31s")
	in := p.Snapshot().Open[0].Wire()

	if got, want := in.Failures[0].Text, "web-1 (web, :80) was stopped at 2026-11-18 11:07:40 UTC"; got != want {
		t.Errorf("got the text %q, want %q", got, want)
	}

	want := fmt.Sprintf("If it was stopped for good, retire it (rollcall incidents dismiss %d). "+
		"If it scales to zero, say so (rollcall expect service web --min 0).", in.ID)
	if in.Advice != want {
		t.Errorf("got the advice %q, want %q", in.Advice, want)
	}
}

func TestEndOfAStopNamesTheDeclaration(t *testing.T) {
	for script, want := range map[string]string{
		"expect service web min=0":                           "was declared to scale to zero",
		"expect service web min=1; 1s; withdraw service web": "is no longer expected",
	} {
		p := newPlayer(t, "server web-1; 1m; leave web-1; 31s; "+script)
		if got := p.Snapshot().Ended[0].Ending(); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func TestServicesThatWereStoppedBeforeTheUpgradeStayQuiet(t *testing.T) {
	p := &player{World: incidenttest.NewWorldAt(t, core.AlertRules-1, registry.DefaultRetention())}
	p.playAll("server older-1 old-1 new-1; 1m; leave older-1; 1m")
	p.play("leave old-1") // no leader has seen that
	p.MustApply(&registry.SetRules{Level: core.AlertRules})

	p.FailOver()
	p.Snapshot()
	p.play("leave new-1")
	p.FailOver()
	p.playAll("1h; open: service new missing 0/1")
}

func TestConsulServiceWithoutAPortIsAWorker(t *testing.T) {
	for script, want := range map[string]string{
		"leave etl@db1":   "open:",
		"leave web@db1":   "paged: service web",
		"leave agent:db1": "news: web@db1 missing, etl@db1 missing; paged:",
	} {
		p := newPlayer(t, "agent db1")
		for _, service := range []catalog.Service{{Service: "etl"}, {Service: "web", Port: 80}} {
			spec := service.LeaseSpec("10.0.0.5")
			spec.Parent = p.ChildOf("db1", "").Parent
			p.Register(service.Service+"@db1", spec)
		}
		p.playAll("1m;" + script + "; 1m;" + want)
	}
}

func TestRenamedConsulServiceIsRetired(t *testing.T) {
	for before, want := range map[string]string{
		"1m":                                     "paged:",
		"critical a@db1; 1m; paged: service web": "paged: service web retired",
	} {
		p := newPlayer(t, "1m")
		register := func(name string) {
			p.Register("a@db1", (&catalog.Service{Service: name, Port: 80}).LeaseSpec("10.0.0.5"))
		}

		register("web")
		p.playAll(before)
		register("www")
		p.playAll("1h; open:;" + want)
	}
}

func TestServerMayRegisterAsWork(t *testing.T) {
	p := newPlayer(t, "1m")
	meta := []lease.Pair{{Key: catalog.MetaExit, Value: string(catalog.ExitFinished)}}
	p.Register("etl-1", lease.Spec{Service: "etl", Port: 9100, Meta: meta})
	p.playAll("1m; leave etl-1; 1h; news:; open:")
}

func TestStoppedServicesHaveALimitAndCrowdOutNoFailure(t *testing.T) {
	const limit = incident.ReservedOpen + 5
	e := incident.New(incident.Config{Grace: incident.DefaultGrace, MaxOpenPer: limit, ExpectsReturn: func(incident.Change) bool { return true }})
	e.Start(incident.Progress{})

	end := func(service string, how incident.End) {
		server := incident.Lease{State: incident.Healthy, Kind: lease.Instance, Service: service, Addressed: true}
		e.Apply(&incident.Change{NS: ns, ID: service, After: server})
		e.Apply(&incident.Change{NS: ns, ID: service, Before: server, End: how})
	}
	for i := range 2 * limit {
		end(fmt.Sprint("stopped", i), incident.Left)
	}
	end("crashed", incident.Failed)
	e.Advance(minute, minute, 0)

	causes := map[string]int{}
	for _, in := range e.Take(0).Changed {
		causes[in.Cause]++
	}
	if len(causes) != 2 || causes[wire.IncidentMissing] != limit || causes[wire.IncidentDied] != 1 {
		t.Errorf("got incidents with the causes %v, want %d missing and 1 died", causes, limit)
	}
}
