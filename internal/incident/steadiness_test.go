package incident_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// rounds repeats some steps. They get the number of the round as %[1]d, and the next number as %[2]d.
func rounds(n int, steps string) (script string) {
	for i := 1; i <= n; i++ {
		script += strings.NewReplacer("%[1]d", fmt.Sprint(i), "%[2]d", fmt.Sprint(i+1)).Replace(steps) + "; "
	}
	return script
}

func TestSteadyInstances(t *testing.T) {
	const outOfStep = "fail web-1; 1s; up web-1; 1s; fail web-2; 1s; up web-2; 1s; fail web-3; 1s; up web-3; 1s"
	for name, script := range map[string]string{
		"replicas crash out of step": `up web-1 web-2 web-3; 1m;` + rounds(5, outOfStep) + `paged:;` + rounds(1, outOfStep) + `paged: service web;` +
			rounds(testenv.Length(20, 100), outOfStep) + `paged:; 1m; paged: service web recovered`,
		"one instance crashes after 11 s": `up web-1; 1m;` + rounds(3, "fail web-1; 1s; up web-1; 11s") + `paged:; fail web-1; paged: service web;` +
			rounds(50, "1s; up web-1; 11s; fail web-1") + `paged:`,
		"so does a lone id": `up app; 1m;` + rounds(4, "fail app; 1s; up app; 11s") + `paged: instance app;` + rounds(50, "fail app; 1s; up app; 11s") + `paged:`,
		"and the contenders of a lock": `contend cron:a cron:b; expect lock cron; 1m;` +
			rounds(9, "fail cron:a; 1s; contend cron:a; 2s; fail cron:b; 1s; contend cron:b; 2s") + `paged: lock cron`,
		"a crash loop without a leave": `up web-1; 1m;` + rounds(8, "kill web-1; 1s; up web-1; 4s") + `paged:;` + rounds(1, "kill web-1; 1s; up web-1; 4s") + `paged: service web`,
		"a long TTL makes no dead instance steady": `ttl 2m; up web-1; 5m;` + rounds(60, "kill web-%[1]d; 1s; up web-%[2]d; 4s") +
			`paged: service web; 5m; paged: service web recovered; 10m; open:`,
		"a long pause between short runs": `up web-1; 1m; fail web-1; 40s; paged: service web;` + rounds(10, "up web-1; 3s; fail web-1; 40s") + `paged:`,
		"a check passes briefly within each grace": `up web-1; expect service web grace=2m; 5m;` + rounds(2, "critical web-1; 98s; pass web-1; 2s") +
			`news: web-1 critical, web-1 back, service web recovered, web-1 critical, web-1 back, service web recovered; paged:
			critical web-1; news: web-1 critical; paged: service web;` + rounds(9, "98s; pass web-1; 2s; critical web-1") + `paged:
			pass web-1; 29s; paged:; 2s; paged: service web recovered`,
		"a drain before each crash hands nothing over": `up web-1; 1m;` + rounds(9, "drain web-1; 1s; fail web-1; 1s; up web-1; 4s") + `paged: service web`,
		"a silence covers a crash loop":                `up web-1; 1m; silence id web-1 10m;` + rounds(100, "kill web-1; 1s; up web-1; 4s") + `paged:;` + rounds(21, "kill web-1; 1s; up web-1; 4s") + `paged: service web`,

		"quick restarts":          `up web-1; 1m;` + rounds(30, "fail web-1; 2s; up web-1; 31s") + `paged:`,
		"a burst of them":         `up web-1; 1m;` + rounds(5, "fail web-1; 2s; up web-1; 2s") + `1h; paged:`,
		"a new service stumbles":  `1m;` + rounds(5, "up web-1; 2s; fail web-1; 2s") + `up web-1; 1h; paged:`,
		"one bad replica of two":  `up web-1 web-2; 1m;` + rounds(100, "fail web-1; 1s; up web-1; 4s") + `paged:`,
		"unless both are needed":  `up web-1 web-2; expect service web min=2; 1m;` + rounds(7, "fail web-1; 1s; up web-1; 4s") + `paged: service web`,
		"short batch runs":        `1m;` + rounds(30, "up etl-1; 1s; fail etl-1; 9s; up etl-1; 1s; leave etl-1; 9s") + `paged:`,
		"a device keeps its time": `device valve; expect instance valve; 1m;` + rounds(9, "fail valve; 1s; device valve; 11s") + `paged:;` + rounds(3, "fail valve; 31s; paged: device valve; device valve; 11s; paged: device valve recovered"),
		"so does a job":           rounds(2, "ping-fail backup; 1s; paged: job backup; ping backup; 2s; paged: job backup recovered"),

		"short-lived workers hand their time over": `up web-1; expect service web min=1; 1m; fail web-1; 1m; paged: service web; up web-1;` +
			rounds(2, "10s; up web-%[2]d; leave web-%[1]d") + `paged:; 11s; paged: service web recovered`,
		"a gap starts the wait again": `up web-1 web-2; expect service web min=2; 1m; fail web-1 web-2; 1m; paged: service web; up web-1 web-2;` +
			rounds(2, "5s; leave web-1; 5s; up web-1; 5s; leave web-2; 5s; up web-2") + `29s; paged:; 2s; paged: service web recovered`,
		"so does a deploy that stops first": `server web-1; 1m;` + rounds(2, "fail web-1; 1m; server web-1; 50s") +
			`paged: service web, service web recovered, service web; leave web-1; 5s; server web-2; 59s; paged:; 2s; paged: service web recovered`,

		"a server that is shut down while its second outage waits is down": `server web-1; 1m;` + rounds(2, "fail web-1; 1m; server web-1; 50s") +
			`paged: service web, service web recovered, service web; news: web-1 died, web-1 back, service web recovered, web-1 died, web-1 back
			leave web-1; 29s; news:; 2s; news: service web died; 1h; paged:; open: service web died 0/1`,
		"but a service may be scaled down after that wait": `server web-1 web-2; 1m;` + rounds(2, "fail web-1 web-2; 1m; server web-1 web-2; 1m") + `leave web-2; 5m; open:`,
		"a stop right after the return ends no outage": `server web-1; 1m; fail web-1; 1m; server web-1; 1m; fail web-1; 1m; server web-1; 5s; leave web-1; 1h
			open: service web died 0/1; paged: service web, service web recovered, service web`,

		"the first outage of a lone id ends at once, and the next after a minute": `
			up app; 1m; fail app; 1m; paged: instance app; up app; 2s; paged: instance app recovered; news: app died, app back, instance app recovered
			29m; fail app; 1m; paged: instance app; up app; 2s; news: app died, app back; 57s; paged:; 2s; paged: instance app recovered`,
		"planned work leaves no outage behind": `
			server web-1; expect service web min=1; 1m; silence service web 200s;` + rounds(2, "leave web-1; 1m; server web-1; 40s") +
			`open:; leave web-1; 5s; server web-1; 1h; news:`,
		"half an hour later it is a first one again": `
			agent db1; 1m;` + rounds(2, "fail agent:db1; 1m; paged: machine db1; agent db1; 2s; paged: machine db1 recovered; 31m"),
		"30 s are steady under any grace": `
			up web-1; expect service web min=1 grace=1h; 1m; fail web-1; 61m; paged: service web; up web-1; 29s; paged:; 2s; paged: service web recovered`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestOnlyAServerStandsInForAServer(t *testing.T) {
	const dead = "server web-1; 1m; fail web-1; 1m; paged: service web; "
	for name, script := range map[string]string{
		"a short migration": dead + `up web-migrate; 2s; leave web-migrate; 1h; paged:; open: service web died 0/1`,
		"a long one":        dead + `up web-migrate; 1h; paged:; server web-2; 31s; paged: service web recovered; leave web-migrate; 1m; open:`,
		"one that ran when the server died": `
			server web-1; up web-migrate; 5m; fail web-1; 31s; paged: service web; leave web-migrate; server web-1; 31s; paged: service web recovered; 10m; open:`,
		"one under the id of a lone server": `server app; 1m; fail app; 1m; up app; 200ms; leave app; 1h; open: instance app died 0/1`,
		"one after a stop below the minimum": `
			server web-1; expect service web min=1; 1m; leave web-1; 1m; paged: service web; up web-migrate; 1h; paged:; server web-1; 31s; open:`,
		"beside a surviving server, any instance counts": `server web-1 web-2; 1m; fail web-1; up web-migrate; 31s; open:; paged:`,
		"a worker keeps its place in a minimum": `
			server web-1 web-2; up web-worker; expect service web min=3; 1m; fail web-1; 1m; open: service web died 2/3
			server web-1; 31s; open:`,
		"workers that were there still meet a minimum": `
			server web-1 web-2; up web-a web-b web-c; expect service web min=3; 1m; fail web-1; 1h; paged:; open:
			fail web-2; 31s; paged: service web`,
		"a server and a worker must both return": `
			server web-1; up web-worker; 1m; fail web-1 web-worker; 1m; server web-1; 1h; open: service web died 1/2; up web-worker; 2s; open:`,
		"a steady worker hides no crash loop": `server web-1; up web-worker; 1m;` + rounds(7, "fail web-1; 1s; server web-1; 4s") + `paged: service web`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestWrongSizeLapses(t *testing.T) {
	for name, script := range map[string]string{
		"before the first heartbeat": `unrenewed; up web-1; 2s; kill web-1; up web-2; 11s; news: web-1 died; 1m; open:`,
		"in a fast crash loop":       `unrenewed; up web-1;` + rounds(20, "kill web-%[1]d; 200ms; up web-%[2]d") + `1h; open:`,
		"before the old one is killed": `
			up web-1 web-2; 5m; up web-3; 4s; kill web-1; up web-4; 4s; kill web-2; 11s; news: web-1 died, web-2 died
			9m; open: service web died 2/4; 1m; open:; news: service web withdrawn`,
		"before the check notices":                     `up web-1; 5m; up web-2; 5s; critical web-1; 1s; leave web-1; 9m; open: service web critical 1/2; 1m; open:`,
		"instances that started later do not count":    `unrenewed; up web-1; 300ms; up web-2 web-3; kill web-1; 1m; news: web-1 died, service web recovered`,
		"a fleet that expires once does not flap":      `unrenewed;` + rounds(5, "up web-%[1]d; kill web-%[1]d; 50ms") + `20s; open: service web died 0/1; up web-a; 31s; open:`,
		"a fleet that never sends a heartbeat":         `unrenewed;` + rounds(20, "up web-%[1]d; kill web-%[1]d; 100ms") + `1m; up web-a; 10m; open:`,
		"one that has just come back counts":           `up web-1 web-2; 5m; fail web-1; 1m; up web-1; 5s; fail web-2; 1h; open: service web died 1/2`,
		"a scale-in with one kill":                     `up web-1 web-2 web-3 web-4 web-5; 5m; kill web-5; 1s; leave web-4; 608s; open: service web died 3/5; 2s; open:; paged:`,
		"a release that crashes, and is rolled back":   `up web-1 web-2 web-3; 5m; up web-4 web-5; 20s; fail web-4 web-5; 599s; open: service web died 3/5; 2s; open:`,
		"the 10 minutes begin with a later scale-down": `up web-1 web-2 web-3; 5m; fail web-1; 1h; leave web-2; 599s; open: service web died 1/3; 2s; open:`,
		"a release crashes at its second attempt too":  `up web-1; 5m; up web-2; 20s; fail web-2; 1m; up web-2; 20s; fail web-2; 601s; open:`,
		"it waits for the end of an outage":            `up web-1 web-2; 5m; up web-3; 5s; fail web-1 web-2 web-3; 1m; up web-1; 9m; open:; paged: service web, service web recovered`,
		"a release crashes during an incident":         `up web-1 web-2; 5m; fail web-1; 1h; up web-3 web-4; 5s; fail web-3 web-4; up web-1; 601s; open:`,
		"a fleet at rest warns until it is repaired":   `up web-1 web-2; 31s; fail web-1; 1h; open: service web died 1/2`,
		"a check that passes again is no deploy":       `up web-1 web-2; expect service web grace=2m; 1m; critical web-2; 5s; pass web-2; 10s; fail web-1; 1h; open: service web died 1/2`,
		"so does one whose failed instance is stopped": `up web-1 web-2; 1m; critical web-1; 5s; drain web-1; leave web-1; 1h; open: service web critical 1/2`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

// A worker that restarts cleanly every 20 s is never steady.
func TestCleanRestartsKeepNoOutageOpen(t *testing.T) {
	const (
		start   = "up web-1; expect service web min=1; 1m; "
		restart = "18s; leave web-1; 2s; up web-1"
	)
	for name, script := range map[string]string{
		"it ends after 10 minutes": start + `fail web-1; 1h; paged: service web; up web-1;` + rounds(29, restart) + `paged:;` +
			rounds(2, restart) + `paged: service web recovered; open:`,
		"a long gap starts them again": start + `fail web-1; 1m; paged: service web; up web-1;` + rounds(20, restart) + `leave web-1; 31s; up web-1;` +
			rounds(29, restart) + `paged:;` + rounds(2, restart) + `paged: service web recovered`,
		"rare crashes are no loop": start + rounds(3, "fail web-1; 2s; up web-1;"+rounds(30, restart)) + `paged:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

// With a long TTL, the expiries show a crash loop long after its repair.
func TestCrashLoopThatIsOverPagesOnceAndEnds(t *testing.T) {
	const loop = `ttl 15m; server web-1; 1m; kill web-1; 20s; server web-2; kill web-2; 20s; server web-3; kill web-3; 20s; server web-4;`

	for name, script := range map[string]string{
		"reported": loop + `14m39s; paged:; 1s; paged: service web, service web recovered; 1h; paged:; open:`,
		"silenced": `silence any web 20m;` + loop + `1h; paged:; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestDeviceThatKeepsCrashingPages(t *testing.T) {
	run(t, `expect instance lamp min=1; device lamp; 1m;`+rounds(6, "fail lamp; 15s; device lamp; 3s")+`paged: device lamp; 7s; paged: device lamp recovered`)
}

// TestStories plays stories in which it is easy to page too much, or too little.
func TestStories(t *testing.T) {
	const three = "server web-1 web-2 web-3; expect service web min=3 grace=2m; 5m; "
	for name, script := range map[string]string{
		"single failed probes": three + rounds(3, "critical web-%[1]d; 10s; pass web-%[1]d; 1m") + `1h; paged:; news: ` +
			"web-1 critical, web-1 back, service web recovered, web-2 critical, web-2 back, service web recovered, web-3 critical, web-3 back, service web recovered",
		"old instances exit as failed": three + rounds(2, rounds(3, "fail web-%[1]d; 5s; server web-%[1]d; 5s")+"1m") + `1h; paged:; open:`,
		"rare blips": `server web-1; expect service web grace=5m; 10m;` + rounds(5, "critical web-1; 3s; pass web-1; 4m") + `paged:; news: ` +
			"web-1 critical, web-1 back, service web recovered, web-1 critical, web-1 back, service web recovered, web-1 critical",
		"a registration as the heartbeat": `unrenewed;` + rounds(60, "up web-1; 3s") + `news: web-1 crash_loop; paged:`,
		"a death after the repair": `server web-1; 1m;` + rounds(2, "fail web-1; 1m; server web-1; 1m") +
			`3m; paged: service web, service web recovered, service web, service web recovered; fail web-1; 31s; paged: service web`,
		"overlapping workers expire":     `up web-1; 12s;` + rounds(20, "up web-%[2]d; 10s; kill web-%[1]d; 2s") + `paged:`,
		"also if they send no heartbeat": `ttl 1m; unrenewed;` + rounds(20, "up web-%[1]d; kill web-%[1]d; 20s") + `paged:`,
		"but servers have to last":       `ttl 1m; unrenewed;` + rounds(20, "server web-%[1]d; kill web-%[1]d; 20s") + `paged: service web`,
		"one of a batch fails once":      `1m; up etl-1 etl-2 etl-3; 5s; fail etl-1; leave etl-2 etl-3; 1m; up etl-4 etl-5 etl-6; 5s; leave etl-4 etl-5 etl-6; 2s; paged: service etl, service etl finished`,
		"a task succeeds on each retry":  `1m;` + rounds(20, "up etl-1; 2s; fail etl-1; 5s; up etl-1; 2s; leave etl-1; 20s") + `paged:`,
		"rare failures of short runs":    `expect service etl min=1 grace=1h;` + rounds(4, "up etl-1; 10s; fail etl-1; 40m; up etl-1; 10s; leave etl-1; 40m") + `paged:`,
		"a shortage gets worse on the next day": `server web-1 web-2 web-3; expect service web min=3; 1m;` +
			rounds(4, "fail web-1; 1m; paged: service web; server web-1; 6m; paged: service web recovered") +
			`fail web-1; 24h; paged: service web; fail web-2 web-3; 31s; paged: service web`,
		"a silence that ends is no further page": `agent db1; 1m; fail agent:db1; 1m; silence machine db1 1m; 2m; paged: machine db1; agent db1; 2s; paged: machine db1 recovered`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestGraceOfAMachineCoversItsInstances(t *testing.T) {
	const db1 = "agent db1; on db1 pg-1; expect machine db1 grace=10m; "
	for name, script := range map[string]string{
		"a crash and a reboot":          db1 + `1m; kill agent:db1; 5m; agent db1; 20s; on db1 pg-1; 1h; paged:`,
		"a clean reboot":                db1 + `expect service pg min=1; 1m; leave pg-1; 5s; leave agent:db1; 5m; agent db1; 20s; on db1 pg-1; 1h; paged:; news:`,
		"a stumble after the reboot":    db1 + `1m; fail agent:db1; 5m; agent db1; 5s;` + rounds(3, "on db1 pg-1; 2s; fail pg-1; 2s") + `on db1 pg-1; 1h; paged:`,
		"a crash loop after it":         db1 + `1m; fail agent:db1; 5m; agent db1; 5s;` + rounds(8, "on db1 pg-1; 2s; fail pg-1; 2s") + `paged: service pg`,
		"the machine stays away":        db1 + `1m; fail agent:db1; 599s; paged:; 2s; paged: machine db1, service pg`,
		"the instance does not start":   db1 + `1m; fail agent:db1; 100s; agent db1; 29s; paged:; 2s; paged: service pg`,
		"the machine runs":              db1 + `1m; fail pg-1; 31s; paged: service pg`,
		"and has a failed check":        db1 + `1m; says db1 disk; fail pg-1; 31s; paged: service pg`,
		"the service has its own grace": db1 + `expect service pg grace=1m; 1m; fail agent:db1; 61s; paged: service pg`,
		"another instance dies":         db1 + `up pg-2; 1m; fail agent:db1; 1m; fail pg-2; 29s; paged:; 2s; paged: service pg`,
		"or restarts quickly":           db1 + `up pg-2; expect service pg min=2; 1m; fail agent:db1; 1m; leave pg-2; 5s; up pg-2; 5m; paged:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

// TestTimelines plays the timelines of docs/reference/incidents.md.
func TestTimelines(t *testing.T) {
	const outOfStep = "fail web-1; up web-3; 2s; fail web-2; up web-1; 2s; fail web-3; up web-2; 2s"
	for name, script := range map[string]string{
		"quick restarts": `server web-1; 1h;` + rounds(2, "fail web-1; news: web-1 died; 2s; server web-1; 58s; news: web-1 back, service web recovered") +
			`fail web-1; news: web-1 died; 2s; server web-1; 1h; paged:`,
		"a crash loop": `up web-1 web-2 web-3; 1h;` + strings.Replace(rounds(5, outOfStep), "up web-3; ", "", 1) + `
			fail web-1; up web-3; 2s; fail web-2; up web-1; 2s; paged:; fail web-3; paged: service web; up web-2; 2s;` + rounds(testenv.Length(14, 94), outOfStep) + `
			leave web-1 web-2; up web-4 web-5 web-6; 25s; paged:; 5s; paged: service web recovered
			569s; open: service web died 3/3 flapping; 2s; open:`,
		"an outage that returns": `server web-1; 1h
			fail web-1; 29s; paged:; 1s; paged: service web; 30s; server web-1; 29s; news: web-1 died, web-1 back; paged:; 1s; paged: service web recovered; 1m
			fail web-1; 29s; paged:; 1s; paged: service web; 30s; server web-1; 59s; paged:; 1s; paged: service web recovered; 30s
			fail web-1; 29s; paged:; 1s; paged: service web; 30s; server web-1; 90s
			fail web-1; 1m; server web-1; 119s; paged:; 1s; paged: service web recovered; 479s; open: service web died 1/1 flapping; 1s; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestCrashLoopPagesAgainAfterLostEvents(t *testing.T) {
	p := &player{World: incidenttest.NewWorld(t, registry.Retention{History: history.Limits{EventMax: 8}})}
	p.playAll("server web-1; 5m;" + rounds(9, "critical web-1; 2s; pass web-1; 11s") + "paged: service web;" + rounds(30, "up n%[1]d; leave n%[1]d"))
	p.FailOver()
	p.playAll("1s; paged: service web recovered;" + rounds(9, "critical web-1; 2s; pass web-1; 11s") + "paged: service web; 1m; paged: service web recovered")
}

// hears plays a script to a receiver with a filter, and returns its messages.
func hears(t *testing.T, filter notify.Filter, script string) (texts []string) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlayer(t, "")
		b := incidenttest.NewInbox(p.World)
		b.Filter = filter
		b.Listen(1)

		for _, step := range steps(script) {
			if d, err := time.ParseDuration(step); err == nil {
				b.Listen(int(d.Seconds()))
			} else {
				p.play(step)
			}
		}
		texts = b.Texts
	})
	return texts
}

func TestMessagesAboutUnsteadySubjects(t *testing.T) {
	pager := notify.Filter{Critical: true}
	for name, c := range map[string]struct {
		filter notify.Filter
		script string
		want   []string // a part of each message
	}{
		"a crash loop": {
			pager, "up web-1 web-2; 1m;" + rounds(20, "fail web-1; up web-1; 2s; fail web-2; up web-2; 2s") + "2m",
			[]string{"service web keeps failing: too few instances stay healthy", "service web has recovered"},
		},
		"a lone id is back before its second outage ends": {
			notify.Filter{},
			"up app; 1m;" + rounds(2, "fail app; 2m; up app; 2m") + "4m",
			[]string{
				"app failed", "app is dead", "app is back after 2m",
				"app failed", "app is dead", "app is back after 2m", "instance app has stayed healthy, so its outage is over",
			},
		},
		"an id is named once": {
			notify.Filter{},
			"up web-1 web-2 web-3; 1m;" + rounds(2, "fail web-1 web-2 web-3; up web-1 web-2 web-3; 2s") + "1m",
			[]string{"3 instances have failed: web-1, web-2, web-3\n"},
		},
		"an outage spreads to the machine of a filter": {
			notify.Filter{Critical: true, Machines: []string{"m2"}},
			"agent m1 m2; on m1 web-1; 1m; fail web-1; 2m;" + rounds(3, "on m2 web-%[2]d; 5s; fail web-%[2]d; 2m"),
			[]string{"service web is down"},
		},
		"or to its cause": {
			notify.Filter{Critical: true, Causes: []string{"died"}},
			"up web-1; 1m; critical web-1; 2m; pass web-1; 10s;" + rounds(2, "fail web-1; 2m; up web-1; 5s") + "15m",
			[]string{"service web is down", "service web has recovered"},
		},
		"which is no news to others": {
			notify.Filter{Critical: true, Machines: []string{"m1", "m2"}},
			"agent m1 m2; on m1 web-1; 1m; fail web-1; 2m; on m2 web-2; 5s; fail web-2; 2m",
			[]string{"service web is down"},
		},
		"a silenced outage does not hide the end of the one before": {
			pager, "up web-1 web-2; 1m; fail web-1 web-2; 35s; up web-1; 31s; silence service web 1h; fail web-1; 5m",
			[]string{"service web is down", "service web has recovered"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := hears(t, c.filter, c.script)
			if len(got) != len(c.want) {
				t.Fatalf("got %q, want %q", got, c.want)
			}
			for i, want := range c.want {
				if !strings.Contains(got[i], want) {
					t.Errorf("message %d is %q, want %q in it", i+1, got[i], want)
				}
			}
		})
	}
}
