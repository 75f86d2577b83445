package incident_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
)

var scriptStart = time.Date(2026, time.November, 18, 12, 0, 0, 0, time.UTC).UnixMilli()

// play runs a script about the job backup, from 12:00 UTC on a Wednesday. Only "says" may bring a message.
//
//	90m                       time passes
//	ok, fail, start, log      a report, with id=, out=, took=, ttl=, cron=, tz=, grace= and max=; _ is a space
//	                          and service=, tag=, address=, zones= and await
//	beats 5m                  a heartbeat at once and every 10 s, with id=
//	lives 5m                  the same for a run that may fall silent
//	silent 30s                time passes second by second
//	stop                      the end of a run that was asked to stop; "nostop" is refused
//	key                       a success with a ping key
//	plain                     a ping that gives the job no record
//	wins, loses               a start with once, which cron fired at= that time of the first day, retry and beating
//	outage 1h                 a time without a leader
//	stall 1m                  a time in which the leader does nothing
//	declare                   with the same options, and tolerate=; undeclare
//	says TEXT                 a message within 10 s
//	pages TEXT, warns TEXT    the same, and then the gravest open incident is critical, or a warning
//	in ZONE                   the zone that the job shows
//	register                  a registration takes the id; leave ends it
//	has SERVICE TAG...        the job has them, and so has its lease or end record
//	is STATE RESULT...        its state and its runs, newest first; "is gone"
func (c calendar) play(script string) {
	c.until(scriptStart)
	for i, step := range steps(script) {
		c.playStep(i, step)
	}
}

func (c calendar) playStep(i int, step string) {
	verb, rest, _ := strings.Cut(step, " ")
	r, x := parseReport(verb, strings.Fields(rest))
	check := func(ok bool, got any) {
		if !ok {
			c.Fatalf("step %d (%s) at %v: got %v", i+1, step, wire.Time(c.Wall).Time(), got)
		}
	}
	switch verb {
	case "ok", "fail", "start", "log", "plain", "key", "wins", "loses", "stop", "nostop":
		err := c.report(r)
		check((err != nil) == (verb == "loses" || verb == "nostop"), err)
	case "beats", "lives", "silent":
		d, _ := time.ParseDuration(strings.Fields(rest)[0])
		for s := range d/time.Second + 1 {
			if s > 0 {
				texts := c.until(c.Wall + second)
				check(texts == "", texts)
			}
			if r.Start && s%10 == 0 {
				check(c.report(r) == nil, "a refusal")
			}
		}
	case "register":
		c.MustApply(&registry.Grant{NS: ns, ID: "backup", TTL: 1000 * 60 * minute})
	case "has":
		j := c.load().Wire(false)
		l, alive := c.Replica.Leases().Get(ns, "backup")
		if end, _ := c.Replica.History().EndRecord(ns, "backup"); !alive {
			l.Spec, _ = end.Spec()
		}
		got := strings.Join(slices.Concat([]string{j.Service}, j.Tags, []string{l.Spec.Service}, l.Spec.Tags), " ")
		check(got == rest+" "+rest, got)
	case "stall":
		d, _ := time.ParseDuration(rest)
		c.step(d.Milliseconds(), 0)
	case "outage":
		d, _ := time.ParseDuration(rest)
		c.elect(d.Milliseconds())
	case "declare":
		c.Expect(x)
	case "undeclare":
		c.MustApply(ledger.Declare(ns, nil, []wire.Subject{x.Subject}))
	case "pause", "resume", "retire":
		c.change(map[string]func(*job.Job){"pause": (*job.Job).Pause, "resume": (*job.Job).Resume, "retire": (*job.Job).Retire}[verb])
	case "leave", "evict":
		c.Act(verb, "backup")
	case "dismiss":
		c.MustApply(ledger.Dismiss(wire.Dismissal{At: wire.Time(c.Wall)}, c.Snapshot().Open...))
	case "says", "pages", "warns":
		texts := c.until(c.Wall + 10*second)
		check(strings.Contains(strings.ReplaceAll(texts, "\n", " "), rest), texts)
		if verb != "says" {
			open := c.Snapshot().Open
			check(len(open) > 0 && (open[0].Severity() == wire.SeverityCritical) == (verb == "pages"), open)
		}
	case "advises": // and no text that stays has the advice
		in, j := c.Snapshot().Open[0], c.load().Wire(true)
		check(strings.Contains(cmp.Or(in.Advice(), "nothing"), rest), in.Advice())
		check(strings.Contains(cmp.Or(j.Warning, "nothing"), rest), j.Warning)

		kept := in.Failures[0].Text + j.Runs[0].Reason
		check(!strings.Contains(kept, "blocked"), kept)
	case "reads": // the next change of the incident's reason
		was := c.Snapshot().Open[0].Reason()
		for range 30 {
			if c.Snapshot().Open[0].Reason() == was {
				c.step(100, 100)
			}
		}

		reason := c.Snapshot().Open[0].Reason()
		check(strings.HasPrefix(reason, rest), reason)
	case "in":
		zone := c.load().Wire(false).TZ
		check(zone == rest, zone)
	case "is":
		got := "gone"
		for _, j := range new(job.Lister).List(c.View, ns, "", "") {
			got = j.State
		}
		for _, run := range c.load().Wire(true).Runs {
			got += " " + run.Result
		}
		check(got == rest, got)
	default:
		d, err := time.ParseDuration(verb)
		texts := c.until(c.Wall + d.Milliseconds())
		check(err == nil && texts == "", texts)
	}
}

func parseReport(verb string, options []string) (r job.Report, x wire.Expectation) {
	x = parseExpectation(append([]string{wire.SubjectJob, "backup"}, options...))
	r.Once = verb == "wins" || verb == "loses"
	r.Heartbeat, r.Alive, r.Keyed = verb == "beats", verb == "lives", verb == "key"
	r.Start, r.Log, r.Plain, r.Ping.Failed = verb == "start" || r.Once || r.Heartbeat || r.Alive, verb == "log", verb == "plain", verb == "fail"
	r.Stopped = verb == "stop" || verb == "nostop"
	for _, option := range options {
		name, value, _ := strings.Cut(strings.ReplaceAll(option, "_", " "), "=")
		d, _ := time.ParseDuration(value)
		switch ms := d.Milliseconds(); name {
		case "id":
			r.ID = value
		case "service":
			r.Ping.Service, x.Service = &value, value
		case "tag":
			r.Ping.Tags, x.Tags = &[]string{value}, &[]string{value}
		case "address":
			r.Ping.Address = &value
		case "await":
			r.AwaitRetry, x.AwaitRetry = true, true
		case "beating":
			r.Heartbeat = true
		case "living":
			r.Alive = true
		case "zones":
			r.Timing.Zones = strings.Split(strings.ReplaceAll(value, " ", "_"), "|")
		case "retry":
			r.RetryFailed = true
		case "out":
			r.Output = value
		case "took":
			r.DurationMS = ms
		case "ttl":
			r.Ping.TTL, x.TTLMS = uint32(ms), ms
		case "cron":
			r.Timing.Schedule, x.Schedule = &value, value
		case "tz":
			r.Timing.TZ = &value
		case "at":
			r.FiredAt = wire.Time(time.UnixMilli(incidenttest.Dawn).Truncate(24*time.Hour).UnixMilli() + ms)
		case "grace":
			r.Timing.GraceMS = &ms
		case "max":
			r.Timing.MaxDurationMS, x.MaxDurationMS = &ms, ms
		}
	}
	return r, x
}

func TestJobs(t *testing.T) {
	for name, script := range map[string]string{
		"a run is missed after its grace":         `ok cron=@hourly grace=5m; 65m; says backup is late: it missed the run that was due at 2026-11-18 13:00:00 UTC; is late missed ok`,
		"an early ping counts for the coming run": `ok cron=@hourly grace=5m; 56m; ok; 69m; says due at 2026-11-18 14:00`,
		"a ping by hand does not":                 `ok cron=@hourly grace=5m; 54m; ok; 11m; says due at 2026-11-18 13:00`,
		"a slow run is not an early one":          `ok cron=@hourly; 118m; ok; 62m; says due at 2026-11-18 14:00`,
		"misses in a row are one entry":           `ok cron=*_*_*_*_* grace=10s; 70s; says missed; 24h; is late missed ok; ok; says backup is ok again`,
		"an outage does not count against a TTL":  `plain ttl=70m; 30m; outage 85m; 5m; start id=a; 35m; says has not finished`,
		"an outage delays no later run":           `ok cron=@daily grace=5m; 1h; outage 8h; 185m; says missed`,
		"the clock of the leader is corrected":    `outage 24h; start cron=@hourly id=a; outage -24h; ok id=a; 121m; is late missed ok`,
		"a TTL replaces a schedule":               `ok cron=@hourly; plain ttl=5h; 5h; says missed`,

		"a run may outlast its grace and the next run":      `start cron=@hourly grace=5m max=3h; 150m; is running running; ok; 35m; says due at 2026-11-18 15:00`,
		"a hung run ends after all":                         `start cron=@daily max=10m; log out=waiting; 10m; says has not finished after 10m > waiting; is hung hung; 5m; ok; says is ok again; is ok ok`,
		"a start is no recovery":                            `fail cron=@daily out=disk_full; says > disk full; 12h; start; 30m; is failed running failed; ok; says is ok again`,
		"a start does not extend a TTL":                     `ok ttl=1h; 50m; start; 10m; says has not finished after 10m`,
		"the TTL returns after a run":                       `plain ttl=5h; start max=1m; plain; 5h; says missed`,
		"starts alone keep no job alive":                    `start cron=*_*_*_*_* grace=30m;` + strings.Repeat("1m; start;", 29) + `1m; says has not finished`,
		"a success ends the runs before it":                 `start cron=*/5_*_*_*_* max=8m; 5m; start; start; ok; 30m; is ok ok unknown`,
		"retries make one run":                              `start id=a; start id=a; fail id=a; fail id=a; start id=a; says failed; is failed failed`,
		"a delayed success clears no later failure":         `ok id=a; fail id=b; says failed; ok id=a; 5m; is failed failed ok`,
		"a run whose start was lost":                        `ok cron=@hourly; 116m; ok id=a took=56m; 64m; says due at 2026-11-18 14:00`,
		"a success ends the wait for a run without a limit": `start ttl=2h id=a; 1h; start id=b; ok id=b; is ok ok unknown`,
		"a hung run that fails is one failure":              `start cron=@daily max=1h id=a; 1h; says has not finished; 6h; fail id=a; 1h; is failed failed`,
		"a log is no run":                                   `ok ttl=1h; 30m; log out=a; log out=b; 30m; says missed; is late missed log ok`,

		"a killed run does not outlive its retry":         `start cron=@daily max=2h id=a; 10m; start id=b; ok id=b; 5h; is ok ok unknown`,
		"nor does it hide missed runs":                    `start ttl=10m max=2h id=a; 1m; start id=b; ok id=b; 10m; says missed`,
		"a failure ends it too":                           `start cron=@daily max=2h id=a; start id=b; fail id=b; says failed; 5h; is failed failed unknown`,
		"a result without an id ends the run in progress": `start cron=@daily id=a; 1m; ok; 5h; is ok ok; fail id=a; says failed`,
		"an overtaken run can still fail":                 `start cron=@daily id=a; start id=b; ok id=b; 1m; fail id=a; says failed; is failed ok failed`,

		"a success that started earlier clears nothing": `start cron=@daily id=a; 1m; start id=b; fail id=b; says failed; ok id=a; 5m; is failed failed ok; ok; says is ok again`,
		"also if its start was lost":                    `fail cron=@daily; says failed; ok id=a took=1m; 5m; is failed ok failed`,
		"nor does one that ended earlier, if repeated":  `start cron=@daily id=a; start id=b; ok id=b; fail id=a; says failed; ok id=b; 5m; is failed ok failed`,
		"one that started and ended later does":         `start cron=@daily id=a; 1m; start id=b; fail id=a; says failed; ok id=b; says is ok again`,
		"a failure without an id is not undone":         `start cron=@daily id=a; 1m; fail; says failed; 1h; ok id=a; 5m; is failed failed ok`,
		"nor does it hide a run that lives":             `lives 0s cron=@daily max=1m id=a; fail; says failed; lives 1m id=a; ok; lives 1m id=a; is hung ok failed hung`,
		"an earlier run is no retry":                    `start cron=@daily grace=5m max=2h id=a; 1m; fail await id=b; lives 5m id=a; says failed`,
		"not even if it succeeds":                       `start cron=@daily grace=5m id=a; 1m; fail await id=b; ok id=a; 5m; says failed`,
		"a clock that is set back delays no recovery":   `outage 24h; fail cron=@daily; says failed; outage -24h; ok; is ok ok failed`,
		"any success ends an eviction":                  `start cron=@daily id=a; 1m; evict; says evicted; ok id=a; says is ok again`,

		"a stuck run behind a lock file is reported":    `start cron=@daily max=1m id=a; ok id=b; lives 1m id=a; says has not finished; ok id=c; lives 2m id=a; is hung ok ok hung; ok id=a; says is ok again`,
		"however many runs succeed":                     `lives 1m cron=@daily max=1m id=a; says has not finished;` + strings.Repeat("ok; ok; lives 10s id=a;", 20) + `ok id=a; says is ok again`,
		"also if it is overtaken at its deadline":       `lives 50s cron=@daily max=1m id=a; ok; 15s; lives 0s id=a; ok; says has not finished; is hung ok ok hung`,
		"also with nothing but a TTL":                   `start ttl=2m id=a; lives 1m id=a; ok; lives 1m id=a; says has not finished`,
		"it uses up the tolerance":                      `declare cron=@daily max=1m tolerate=2; lives 2m id=a; ok; lives 1m id=a; ok; lives 0s id=a; says has not finished`,
		"a success counts once the stuck run is gone":   `lives 1m cron=@daily max=1m id=a; says has not finished; ok; silent 29s; says is ok again; is ok ok hung`,
		"unless the stuck run has outlived it":          `lives 1m cron=@daily max=1m id=a; says has not finished; ok; lives 0s id=a; 1h; is hung ok hung; ok; says is ok again`,
		"a stuck run that was cut off is hung again":    `lives 1m cron=@daily max=1m id=a; says has not finished; 5m; ok; says is ok again; 2m; lives 0s id=a; says has not finished`,
		"and a run that was killed yields to its retry": `start cron=@daily max=2h id=a; lives 1m id=a; start id=b; ok id=b; 5h; is ok ok unknown`,

		"a killed run is hung within a minute":              `start cron=@daily max=2h id=a; beats 5m id=a; silent 39s; says has sent no heartbeat for 4; 5h; is hung hung`,
		"also without a lease":                              `fail cron=@daily; says failed; 12h; beats 1m id=a; silent 39s; says no heartbeat`,
		"a heartbeat stands in for a lost start":            `ok cron=@daily max=1h; beats 0s id=a took=59m; beats 1m id=a; says has not finished after 1h`,
		"heartbeats do not extend the longest duration":     `start cron=@daily max=2m id=a; beats 2m id=a; says has not finished; beats 2m id=a; is hung hung`,
		"a network cut is over with the next heartbeat":     `beats 0s cron=@daily id=a; silent 39s; says no heartbeat; 5m; beats 0s id=a; says is ok again; beats 2m id=a; is running running; ok id=a; 5h; is ok ok`,
		"which is no recovery from a failure":               `fail cron=@daily; says failed; 5h; beats 0s id=a; silent 39s; says no heartbeat; beats 2m id=a; is failed running failed`,
		"a long run misses none during a cut":               `beats 75m cron=*/5_*_*_*_* grace=10m max=3h id=a; silent 39s; says no heartbeat; 20m; beats 0s id=a; says is ok again`,
		"a cut of two runs":                                 `beats 0s cron=@daily id=a; silent 5s; beats 0s id=b; silent 34s; says no heartbeat; 1m; beats 0s id=a; beats 0s id=b; says is ok again`,
		"a result ends no run that started later":           `ok cron=@daily max=1h; start id=b; 1m; ok id=a took=30m; 59m; says has not finished`,
		"a later run does not rewrite a killed one":         `beats 0s cron=@daily id=a; silent 39s; says no heartbeat; ok id=b; says is ok again; ok; is ok ok ok hung`,
		"the end of today's cut does not clear yesterday's": `beats 0s cron=@daily id=a; silent 39s; says no heartbeat; 12h; beats 0s id=b; silent 39s; says no heartbeat; beats 1m id=b; is hung running hung`,
		"a late result corrects the record":                 `beats 0s cron=@daily id=a; silent 39s; says no heartbeat; 5m; ok id=a; says is ok again; is ok ok`,
		"a delayed heartbeat starts no run":                 `beats 0s cron=@daily id=a; ok id=a; 1h; beats 0s id=a; silent 2m; is ok ok`,
		"a failover leaves time for the next heartbeat":     `beats 0s cron=@daily id=a; silent 35s; outage 1m; silent 25s; beats 1m id=a; is running running`,
		"so does a stall":                                   `beats 0s cron=@daily id=a; stall 50s; silent 20s; beats 1m id=a; is running running`,
		"a quick retry leaves a killed run unreported":      `beats 0s cron=@daily id=a; start id=b; ok id=b; silent 2m; is ok ok unknown`,
		"a later success hides no run that hangs":           `beats 0s cron=*/5_*_*_*_* max=3m id=a; ok; beats 3m id=a; says has not finished; is hung ok hung`,
		"a paused job is not reported":                      `ok cron=@daily; pause; beats 0s id=a; silent 2m; is paused hung ok`,

		"a retry within the grace is no alert":             `ok cron=@daily; 12h; start await id=a; fail await id=a; 50m; is ok failed ok; start await id=b; ok id=b; 20h`,
		"the last attempt is reported when it ends":        `declare cron=@daily await; 12h10m; fail out=one; 30m; fail out=two; 20m; says > two; 10h; is failed failed failed`,
		"a retry in progress may finish":                   `declare cron=@daily await max=2h; 12h; fail; 50m; start; 1h; ok; 10h; is ok ok failed`,
		"if it fails, that is reported at once":            `declare cron=@daily await max=2h; 12h; fail; 50m; start; 1h; fail; says failed`,
		"a missed day is not tolerated":                    `declare cron=@daily await; 13h; says missed`,
		"a first run has its grace too":                    `fail cron=@daily grace=5m await; 5m; says failed`,
		"a frequent job has one grace for all attempts":    `declare cron=*_*_*_*_* grace=5m await;` + strings.Repeat("fail; 1m;", 5) + `says failed`,
		"without a grace, a retry has the rest of the TTL": `ok ttl=1h; 20m; fail await; 40m; says failed`,
		"also when it ends with the lease":                 `fail ttl=1h await out=full; 1h; says > full; is failed failed`,
		"a killed attempt awaits its retry":                `declare cron=@daily await; 12h; beats 0s id=a; silent 2m; 58m; says no heartbeat`,
		"also without heartbeats":                          `declare cron=@daily grace=3h max=10m await; 12h; start id=a; 3h; says has not finished`,
		"the attempts of a day are one tolerated failure":  `declare cron=@daily await tolerate=1; 12h; fail; fail; 24h; fail; 10m; ok; 10h`,

		"a failed run is repeated only on request":         `wins cron=@daily id=a; fail id=a; says failed; loses id=b; wins id=c retry; loses id=d retry; ok id=c; says is ok again; loses id=e retry`,
		"a claim outlasts the heartbeats":                  `wins cron=*/5_*_*_*_* max=20m id=a beating; silent 39s; says no heartbeat; loses id=a beating; loses id=b retry; 10m; loses id=c; 10m; wins id=d`,
		"but not its result":                               `wins cron=*/5_*_*_*_* max=20m id=a beating; silent 39s; says no heartbeat; ok; says is ok again; 5m; wins id=c`,
		"without a longest duration, it lasts for the TTL": `declare ttl=2h; wins cron=@hourly id=a beating; silent 39s; says no heartbeat; 1h; loses id=b; 65m; wins id=c`,
		"a failure by hand frees a claim":                  `wins cron=*/5_*_*_*_* max=20h id=a; 1m; start id=h; ok id=h; fail; says failed; 5m; wins id=b`,
		"and allows a retry of a hung run":                 `wins cron=@daily max=10m id=a; 10m; says has not finished; fail; 1m; wins id=b retry`,
		"a run by hand frees no claim":                     `wins cron=*/5_*_*_*_* max=20m id=a; 1m; start id=h; ok id=h; 4m; loses id=b; 15m; wins id=c`,
		"nor does its failure allow a retry":               `wins cron=@daily id=a; ok id=a; fail id=h; says failed; loses id=b retry`,
		"nor does yesterday's":                             `ok cron=@daily; pause; wins id=a; fail id=a; 24h; wins id=b; 2h; loses id=c retry`,
		"a success by hand makes a retry needless":         `wins cron=@daily id=a; fail id=a; ok id=h; loses id=b retry`,
		"a supervisor reports a killed run":                `wins cron=@daily id=a beating; fail; says failed; wins id=b retry`,
		"one machine wins":                                 `wins cron=@hourly id=a; wins id=a; loses id=b; ok id=a; 10m; loses id=c; 49m; wins id=d; fail id=d; says failed; 2m; loses id=e; is failed failed ok`,
		"runs do not overlap":                              `wins cron=@hourly max=90m id=a; 1h; loses id=b; 30m; says has not finished; 30m; wins id=c`,
		"a ping by hand takes no run":                      `58m; ok cron=@hourly; 2m; wins id=a`,
		"a paused job still runs once":                     `ok cron=@hourly; pause; wins id=a; loses id=b; 2h; wins id=c; ok id=c; resume; 1h; is waiting ok unknown ok`,
		"a delayed claim is for its own run":               `wins cron=*/5_*_*_*_* id=a; ok id=a; 4m; loses id=b at=12h; 1m; loses id=c at=12h; wins id=d at=12h5m`,
		"a wrong clock takes no future run":                `wins cron=@hourly id=a at=100h; ok id=a; 1h; wins id=b at=13h`,
		"machines in two zones":                            `wins cron=0_13_*_*_* tz=Europe/Berlin id=a; ok id=a; 1h; loses tz=UTC id=b; 23h; wins tz=Europe/Berlin id=c`,
		"a new schedule has new runs":                      `wins cron=@monthly id=a; ok id=a; 1h; wins cron=@hourly id=b`,
		"a declaration stops no run":                       `declare cron=@daily; wins cron=@hourly id=a; ok id=a; 1h; wins id=b; ok id=b; declare ttl=2h; 1h; wins id=c; 1h; loses id=d`,
		"a trial of the line takes no run":                 `58m; wins cron=@hourly id=a at=12h58m; ok id=a; 2m; wins id=b at=13h`,
		"once needs a schedule":                            `loses id=a ttl=1h`,

		"a job that has never run":                `declare cron=@daily grace=5m; is waiting; 12h5m; says due at 2026-11-19 00:00; 23h59m50s; says due at 2026-11-20 00:00; 5m; undeclare; says retired; is gone; 48h`,
		"a declaration overrides the pings":       `plain ttl=73h; declare cron=@daily; 12h; plain ttl=73h; 25h; says missed`,
		"a declared TTL counts from the last run": `plain ttl=25h; 24h; declare ttl=26h; 2h; says missed`,
		"a declared job that leaves is missed":    `declare cron=@daily; plain; leave; 13h; says missed`,
		"a dismissal lasts until the next run":    `plain ttl=2h; declare; 2h; says missed; 110s; dismiss; says dismissed; 117m50s; says missed`,
		"failures are tolerated":                  `plain ttl=1h; declare tolerate=2; fail; 50m; fail; 50m; plain; 1m; fail; 50m; fail; 50m; fail; says failed`,
		"so are missed runs":                      `plain ttl=1h; declare tolerate=2; 1h; 1h; 1h; says missed`,
		"a weekend is no missed run":              `ok cron=0_12_*_*_1-5; declare tolerate=1; 24h; ok; 97h; says due at 2026-11-23 12:00`,

		"a quarterly job": `ok cron=0_0_1_1,4,7,10_*; 1045h; says missed the run that was due at 2027-01-01`,

		"a job without a lease has its service and tags": `declare cron=@hourly service=db tag=a; 2h; says backup (db) is late; has db a`,
		"in either order":                              `declare service=db; 5s; plain service=cron tag=b; has db b; declare; 5s; has cron b`,
		"they outlast the end record":                  `fail cron=@yearly service=db tag=a; says failed; 1000h; ok; has db a`,
		"a key's job has an hour of grace":             `key; start; 1h; says has not finished`,
		"also if it is given a service":                `declare service=db; key; start; 1h; says has not finished`,
		"and when that declaration is deleted":         `key; declare service=db; 5s; undeclare; 24h59m55s; says missed`,
		"but not with a declared TTL":                  `key; declare ttl=2h; 2h; says missed`,
		"also if it is declared first":                 `declare ttl=2h; key; 2h; says missed`,
		"an early ping counts for a later declaration": `58m; plain; declare cron=@hourly grace=5m; 67m; says due at 2026-11-18 14:00`,
		"a registration does not delete a job":         `ok cron=@hourly; register; 5s; is ok ok; leave; 119m55s; says missed`,
		"nor does it clear a failure":                  `fail cron=@daily; says failed; 5m; register; says is ok again; leave; says failed`,
		"not even between two sweeps":                  `fail cron=@daily; says failed; 5m; register; leave; says backup failed; 12h; ok; says is ok again`,
		"however short it is":                          `ok cron=@hourly; register; leave; 2h; says missed`,
		"nor does it hide a late one":                  `ok cron=@hourly; register; 2h; says a registered lease has taken its id; is late ok; outage 5s; 1h; retire; says no longer blocked`,

		"a pause ends the incident":                   `fail cron=@hourly; says failed; 110s; pause; says job backup was paused; 10h; fail; ok; 10h; is paused ok failed failed; resume; 117m50s; says missed`,
		"a plain job is paused":                       `plain ttl=1h; pause; 5h; plain; 5h; resume; 1h; says missed`,
		"a job is retired in one step":                `declare cron=@hourly; fail; says failed; 2m; retire; says job backup was retired; is gone; 48h`,
		"without a word if its failure was tolerated": `declare cron=@hourly tolerate=1; fail; 2m; retire; 48h`,
		"so is a plain one":                           `plain ttl=1h; is ok ok; 1h; says is late; is late missed ok; 2m; retire; says retired; is gone`,
		"a retired job forgets its deadline":          `start cron=@daily max=10m; retire; plain; 25h; says is late`,
		"a leave retires a job":                       `ok cron=@hourly; leave; 48h; is gone`,
		"an eviction does not":                        `ok cron=@daily; evict; says evicted; 12h59m50s; says missed; is late missed failed ok`,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newCalendar(t).play(script) })
		})
	}
}
