package incident_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// runOnHosts plays a script with and without failovers. Besides the steps of player, it has these:
//
//	runs web-1 db1     rollcall run registers an id on a host; listens gives it a port
//	hosts n1 db1       the agent n1 starts on a host
//	stuck web-1 db1    it reports that the id has never passed its check; unstuck and stopped end that
//	says TEXT          the only incident has this summary
//	succeeds db1       the hourly job backup runs on a host; also fails and starts, each with once for a claim
func runOnHosts(t *testing.T, script string) {
	for _, failovers := range []bool{false, true} {
		p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
		p.Snapshot()
		for _, step := range steps(script) {
			p.playOnHost(step)
			if p.Snapshot(); failovers {
				p.FailOver()
				p.Snapshot()
			}
		}
	}
}

func (p *player) playOnHost(step string) {
	p.Helper()
	args := strings.Fields(step)
	onHost := func(service string) lease.Spec {
		return lease.Spec{Service: service, Meta: []lease.Pair{{Key: hostname.MetaKey, Value: args[2]}}}
	}

	switch args[0] {
	case "runs":
		p.Register(args[1], onHost(serviceOf(args[1])))
	case "listens":
		spec := onHost(serviceOf(args[1]))
		spec.Port = 80
		p.Register(args[1], spec)
	case "hosts":
		p.Register(catalog.MachineID(args[1]), onHost(catalog.AgentService))
	case "succeeds", "fails", "starts", "vanishes":
		run := wire.RunReport{ID: wire.Time(p.Wall).Time().String(), Host: args[1], Start: true, Once: slices.Contains(args, "once")}
		run.Alive = args[0] == "vanishes"
		p.reportOnHost(run, false)
		if run.Start, run.Once = false, false; args[0] == "succeeds" || args[0] == "fails" {
			p.reportOnHost(run, args[0] == "fails")
		}
	case "stuck", "unstuck", "stopped":
		report := wire.Startup{Stuck: args[0] == "stuck", Passed: args[0] == "unstuck", Service: serviceOf(args[1]), Host: args[2], Output: "connection refused"}
		write, _ := ledger.ReportStartup(p.Replica, ns, args[1], report, int64(p.Replica.ClusterNow(0)))
		p.MustApply(write)
	case "says":
		all := p.Snapshot()
		list := slices.Concat(all.Open, all.Ended)
		if want := strings.Join(args[1:], " "); len(list) != 1 || list[0].Summary() != want {
			p.Fatalf("%d incidents, the first says %q; want %q", len(list), list[0].Summary(), want)
		}
	default:
		p.play(step)
	}
}

func (p *player) reportOnHost(run wire.RunReport, failed bool) {
	p.Helper()
	j := job.Load(p.View, ns, "backup")
	r := job.Report{RunReport: run, Ping: registry.Ping{NS: ns, ID: "backup", DefaultTTL: 60 * minute, Failed: failed}}
	r.Timing.Schedule = new("@hourly")
	if err := j.Report(r, 0); err != nil {
		p.Fatal(err)
	}
	p.MustApply(j.Command(0))
	p.Silent["backup"] = p.Wall
}

func TestSilenceOfAMachineCoversItsProcesses(t *testing.T) {
	const (
		quiet = "; 1m; kill web-1; 5m; news:; paged:; 1h; paged: service web"
		loud  = "; 1m; kill web-1; 5m; paged: service web"
	)
	for name, script := range map[string]string{
		"by its host name":                "runs web-1 db1; silence any db1 1h" + quiet,
		"in any case":                     "runs web-1 DB1; silence machine Db1 1h" + quiet,
		"without the domain":              "runs web-1 db1.example.com; silence any db1 1h" + quiet,
		"with the domain":                 "runs web-1 db1; silence any db1.example.com 1h" + quiet,
		"not in another domain":           "runs web-1 db1.us.example.com; silence any db1.eu.example.com 1h" + loud,
		"not by a part of an address":     "runs web-1 10.0.0.5; silence any 10 1h" + loud,
		"not on another host":             "runs web-1 db2; silence any db1 1h" + loud,
		"not by the name of an id":        "runs web-1 db1; silence id db1 1h" + loud,
		"by the name of its agent":        "hosts db1 ip-5; runs web-1 ip-5.internal; silence any db1 1h" + quiet,
		"by the host name beside it":      "hosts db1 ip-5; runs web-1 ip-5; silence any ip-5 1h" + quiet,
		"after the agent has stopped":     "hosts db1 ip-5; runs web-1 ip-5; silence any db1 1h; leave agent:db1" + quiet,
		"not if agents share a host name": "hosts db1 pi; hosts db2 pi; runs web-1 pi; silence any db1 1h; silence any db2 1h" + loud,
		"by the new name of its agent":    "hosts old ip-5; leave agent:old; 25h; hosts db1 ip-5; runs web-1 ip-5; silence any db1 1h" + quiet,
		"a clean stop below a minimum":    "runs web-1 db1; expect service web min=1; silence any db1 1h; 1m; leave web-1; 5m; paged:; 1h; paged: service web",
		"not the rest of the service":     "runs web-1 db1; runs web-2 db2; silence any db1 1h; 1m; kill web-1 web-2; 5m; news: web-2 died; paged: service web",
		"the holder of a lock":            "contend cron:db1-abcdefghij; silence any db1.example.com 1h; 1m; kill cron:db1-abcdefghij; 5m; news:",
		"not the holder on another host":  "contend cron:db2-abcdefghij; silence any db1 1h; 1m; kill cron:db2-abcdefghij; 5m; news: cron:db2-abcdefghij died",
	} {
		t.Run(name, func(t *testing.T) { runOnHosts(t, script) })
	}
}

func TestSilenceOfAMachineCoversItsJobs(t *testing.T) {
	const quiet, loud = "; news:; paged:; open: job backup died 0/1", "; paged: job backup"
	for name, script := range map[string]string{
		"a failed run":                  "succeeds db1; 1h; fails db1; 1m" + quiet,
		"a missed run":                  "succeeds db1; 150m" + quiet,
		"a hung run":                    "succeeds db2; 1h; starts db1; 90m" + quiet,
		"a missed run after a move":     "succeeds db2; 1h; succeeds db1; 150m" + quiet,
		"a claimed run that fails":      "succeeds db2 once; 1h; fails db1 once; 1m" + quiet,
		"a silent run":                  "vanishes db1; 5m; news:",
		"not a failure elsewhere":       "succeeds db1; 1h; fails db2; 1m" + loud,
		"not a run that nobody claims":  "succeeds db1 once; 1h; succeeds db1 once; 150m" + loud,
		"nor after a silenced failure":  "fails db1 once; 1m; paged:; 150m" + loud,
		"not a job of several machines": "succeeds db1; 1h; succeeds db2; 1h; succeeds db1; 150m" + loud,
	} {
		t.Run(name, func(t *testing.T) { runOnHosts(t, "silence any db1 9h; "+script) })
	}
}

func TestHostsLeaveTheMachinesOfAnIncidentAlone(t *testing.T) {
	p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
	for _, step := range steps("open:; hosts db1 ip-5; runs web-1 ip-5; 1m; kill web-1; 5m") {
		p.playOnHost(step)
	}

	in := p.Snapshot().Open[0].Wire()
	if f := in.Failures[0]; f.Host != "ip-5" || f.Machine != "" || in.Machines != nil {
		t.Errorf("the host is %q, the machine %q, and the machines are %q", f.Host, f.Machine, in.Machines)
	}
}

func TestFailureSaysWhereItRan(t *testing.T) {
	meta := []lease.Pair{{Key: hostname.MetaKey, Value: "db1"}}

	for _, tc := range []struct {
		name, id     string
		spec         lease.Spec
		text, reason string // how each begins
	}{
		{"worker", "w", lease.Spec{Service: "web"}, "w (web, on db1) expired", "0 of 1 instance healthy; w on db1 expired"},
		{"only a port", "w", lease.Spec{Service: "web", Port: 80}, "w (web, :80 on db1) expired", "0 of 1 instance healthy; w on db1 expired"},
		{"address", "w", lease.Spec{Service: "web", Address: "10.0.0.1"}, "w (web, 10.0.0.1) expired", "0 of 1 instance healthy; w expired"},
		{"named after its host", "db1", lease.Spec{Service: "web"}, "db1 (web) expired", "0 of 1 instance healthy; db1 expired"},
		{"no service", "w", lease.Spec{}, "w (on db1) expired", "it ran on db1, and expired"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
			p.Snapshot()

			tc.spec.Meta = meta
			p.Register(tc.id, tc.spec)
			for _, step := range []string{"1m", "kill " + tc.id, "5m"} {
				p.play(step)
			}

			in := p.Snapshot().Open[0]
			if got := in.Failures[0].Text; !strings.HasPrefix(got, tc.text) {
				t.Errorf("text: got %q, want %q…", got, tc.text)
			}
			if got := in.Reason(); !strings.HasPrefix(got, tc.reason) {
				t.Errorf("reason: got %q, want %q…", got, tc.reason)
			}
		})
	}
}

func TestReleaseThatNeverPassesItsCheck(t *testing.T) {
	const (
		warned = "stuck web-2 db1; open: release web-2 critical 0/1; news: release web-2 critical; "
		ends   = "; 2s; news: release web-2 recovered; open:; paged:"
	)
	for name, script := range map[string]string{
		"one warning until it passes":   warned + "2m; stuck web-2 db1; 2m; news:; unstuck web-2 db1" + ends,
		"its process is killed":         warned + "179s; news:; 1s" + ends,
		"an older release has its id":   "up web-2; 1m; " + warned + "2m; news:; unstuck web-2 db1" + ends,
		"a silence of its machine":      "hosts n1 db1; silence any n1 2m; stuck web-2 db1; 119s; news:; 2s; news: release web-2 critical",
		"a silence of its service":      "silence service web 1h; stuck web-2 db1; 2m; news:",
		"a dismissal outlasts a report": warned + "dismiss; 1m; stuck web-2 db1; 1m; open:",
	} {
		t.Run(name, func(t *testing.T) { runOnHosts(t, script) })
	}
}

func TestWordsOfAStuckRelease(t *testing.T) {
	const (
		beside = "says release web-2 has not passed its check on db1: connection refused"
		alone  = "says release web-2 has not passed its check on db1, and service web has no healthy instance: connection refused"
		stuck  = "stuck web-2 db1; 1m; "
	)
	for name, script := range map[string]string{
		"beside a healthy instance": "up web-1; " + stuck + beside + "; leave web-1; " + alone + "; up web-1; " + beside + "; paged:",
		"alone":                     stuck + alone + "; paged:",
		"it passes":                 stuck + "unstuck web-2 db1; 2s; says release web-2 has passed its check",
		"it is stopped":             "up web-2; " + stuck + "stopped web-2 db1; 2s; says release web-2 was stopped before it passed its check",
		"it is killed":              stuck + "3m; 2s; says release web-2 is gone: it stopped reporting before it passed its check",
	} {
		t.Run(name, func(t *testing.T) { runOnHosts(t, script) })
	}
}

func TestCheckCountsFromTheEndOfADrain(t *testing.T) {
	const drained = "up web-1 web-2; 1m; drain web-1; 1h; open:; critical web-1; "
	run(t, drained+"29s; open:; 2s; news: web-1 critical")
	run(t, drained+"29s; pass web-1; 1h; news:")
}
