package incident_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
)

// playJobScripts plays scripts about jobs. See calendar.play.
func playJobScripts(t *testing.T, scripts map[string]string) {
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newCalendar(t).play(script) })
		})
	}
}

func TestSilentRuns(t *testing.T) {
	const (
		killed  = `lives 1m cron=@daily max=2h id=a; silent 39s; warns has a silent run; `
		paged   = `wins cron=@daily max=20m id=a beating; silent 39s; pages --once is blocked until; `
		blocked = `wins cron=*/5_*_*_*_* max=20m id=a living; silent 39s; warns --once is blocked until 2026-11-18 12:20:00 UTC; `
	)
	playJobScripts(t, map[string]string{
		"pages after its longest duration": killed + `118m10s; pages has not finished after 2h; is hung hung`,
		"resumes":                          killed + `5m; lives 0s id=a; says is running again; lives 5m id=a; is running running`,
		"reports":                          killed + `5m; ok id=a; says is ok again; 5h; is ok ok`,
		"yields to a later run":            killed + `5m; ok id=b; says is ok again; 5h; is ok ok unknown`,
		"is paused":                        killed + `5m; pause; says was paused; 5h`,
		"outlasts a leader":                killed + `5m; outage 1m; 5m; ok id=a; says is ok again`,

		"an address makes it an instance": `lives 1m cron=@daily max=2h id=a address=10.0.0.1; silent 39s; warns instance backup has a silent run`,
		"says how to free once":           `wins cron=@daily id=a living; silent 39s; warns free it (rollcall ping backup --stopped)`,
		"also with a page":                `wins cron=@daily id=a beating; silent 39s; pages rollcall ping backup --stopped`,
		"is freed without a page":         blocked + `5m; loses id=b; stop; says no longer has a silent run; 4m; wins id=c; ok id=c; is ok ok stopped`,
		"a page is not healed that way":   `wins cron=*/5_*_*_*_* id=a beating; silent 39s; pages no heartbeat; stop; 5m; wins id=b; is hung running hung`,
		"the advice ends with a stop":     paged + `5m; advises --once is blocked; stop; 5s; advises nothing; nostop; is hung hung`,
		"and with the block":              paged + `15m; advises --once is blocked; 5m; advises nothing`,
		"and outlasts a leader":           paged + `outage 10s; 1m; advises --once is blocked; stop; outage 10s; 5s; advises nothing`,
		"a freed job was never healthy":   blocked + `5m; stop; reads its warning is over`,
		"a living run is not freed":       `wins cron=@daily id=a living; nostop; is running running`,
		"a freed run may return":          blocked + `5m; stop; says no longer has a silent run; lives 5m id=a; loses id=b; is running running`,
		"blocks after a run by hand":      `wins cron=@daily max=20m id=a living; ok id=h; silent 39s; warns --once is blocked; 19m10s; says is ok again`,

		"an election is no silence": `lives 0s cron=@daily id=a; silent 35s; outage 10m; silent 25s; lives 1m id=a; is running running`,
		"nor is a stall":            `lives 0s cron=@daily id=a; stall 50s; silent 20s; lives 1m id=a; is running running`,
	})
}

func TestAlertAboutSeveralJobsSaysHowToFreeEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCalendar(t)
		for _, id := range []string{"audit", "backup"} {
			r, _ := parseReport("wins", []string{"cron=@daily", "id=a", "beating"})
			r.Ping.NS, r.Ping.ID = ns, id

			j := job.Load(c.View, ns, id)
			if err := j.Report(r, wire.MaxPingTTL); err != nil {
				t.Fatal(err)
			}
			c.MustApply(j.Command(wire.MaxPingTTL))
		}

		var texts string
		for range 6 {
			texts += c.until(c.Wall + 10*second)
		}
		for _, want := range []string{"ping audit --stopped", "ping backup --stopped"} {
			if !strings.Contains(texts, want) {
				t.Errorf("got %q, want %q in it", texts, want)
			}
		}
	})
}

func TestLimitsOfWrappedRuns(t *testing.T) {
	playJobScripts(t, map[string]string{
		"a run may use the rest of a TTL":    `plain ttl=1h; 10m; lives 49m id=a; ok id=a; is ok ok ok`,
		"and of a declared grace":            `declare ttl=20m grace=1m; plain; 5m; lives 15m id=a; ok id=a; is ok ok ok`,
		"but no more":                        `declare ttl=20m grace=1m; plain; 5m; lives 16m id=a; pages has not finished after 16m`,
		"its own grace is its longest time":  `ok ttl=20m; lives 1m grace=1m id=a; pages has not finished after 1m`,
		"a declared duration outlasts grace": `declare cron=@hourly grace=1m max=30m; 1h; lives 20m id=a; ok id=a; is ok ok`,
	})
}

func TestStoppedRuns(t *testing.T) {
	const (
		tonight = `ok cron=@daily max=3h; 12h; lives 1m id=a; stop id=a; `
		skipped = tonight + `59m; warns has skipped a run: the run that was due at 2026-11-19 00:00:00 UTC was stopped; `
	)
	playJobScripts(t, map[string]string{
		"a repetition makes up for it":       tonight + `is ok stopped ok; 10m; lives 0s id=b; ok id=b; 20h`,
		"also a long one":                    tonight + `55m; lives 10m id=b; ok id=b; 20h`,
		"otherwise it warns until a success": skipped + `23h; ok; says is ok again`,
		"the next run is still expected":     skipped + `23h59m50s; pages missed the run that was due at 2026-11-20 00:00`,
		"a second one in a row is missed":    skipped + `23h; stop id=b; 59m50s; pages missed the run that was due at 2026-11-20 00:00`,
		"a frequent job says nothing":        `ok cron=*/5_*_*_*_*; 5m; lives 1m id=a; stop id=a; 4m; ok; 60m; is ok ok stopped ok`,
		"a long run has missed no other":     `ok cron=*/5_*_*_*_* grace=5m max=1h; 5m; lives 21m id=a; stop id=a; 4m; ok`,
		"a run by hand changes nothing":      `ok cron=@daily; 1h; lives 0s id=a; stop id=a; 12h; pages due at 2026-11-19 00:00`,
		"a first run that is due warns":      `lives 3s cron=0_12_*_*_* grace=1m id=a; stop id=a; 55s; warns due at 2026-11-18 12:00:00 UTC was stopped`,
		"also in another candidate zone":     `lives 3s cron=0_13_*_*_* grace=1m zones=UTC|Europe/Berlin id=a; stop id=a; 55s; warns 13:00:00 +0100 CET was stopped`,
		"also if it was late":                `20m; lives 0s cron=0_12_*_*_* id=a; stop id=a; 40m; warns has skipped a run`,
		"also if its start was lost":         `40s; stop cron=0_12_*_*_* grace=20s id=a took=35s; warns has skipped a run`,
		"also if it was killed and freed":    `wins cron=0_12_*_*_* grace=20s max=1h id=a living; silent 39s; warns is blocked; 5m; stop; warns has skipped a run`,
		"also the first of a new schedule":   `ok cron=@daily; 1h; lives 0s cron=0_13_*_*_* id=a; stop id=a; 1h; warns due at 2026-11-18 13:00`,
		"unless that time has had a run":     `ok cron=0_12_*_*_*; 5m; lives 0s cron=0_12_*_*_1-5 id=a; stop id=a; 20h`,
		"a first run by hand says nothing":   `lives 3s cron=0_3_*_*_* id=a; stop id=a; 15h; is waiting stopped`,
		"a TTL runs on":                      `ok ttl=1h max=5m; 30m; lives 0s id=a; stop id=a; 30m; pages missed; is late missed stopped ok`,
		"it clears no failure":               `fail cron=@daily; says failed; lives 0s id=a; stop id=a; 5h; is failed stopped failed`,
		"nor a run that was already hung":    `lives 1m cron=@daily max=1m id=a; says not finished; stop id=a; 5m; is hung hung; ok; says is ok again`,
		"its heartbeats may end":             `beats 1m cron=@daily id=a; stop id=a; silent 2m; 5h; is waiting stopped`,
		"late reports change nothing":        `ok cron=@daily; stop id=a; stop id=a; lives 0s id=a; 5h; is ok stopped ok`,
		"it frees once for the next time":    `wins cron=*/5_*_*_*_* id=a living; stop id=a; loses id=b; 5m; wins id=c`,
		"and on request for the same":        `wins cron=@daily id=a living; stop id=a; wins id=b retry`,
	})
}

// The scripts begin at 12:00 UTC on 18 November, which is 13:00 in Berlin and 21:00 in Tokyo.
func TestCandidateZones(t *testing.T) {
	const (
		berlin = `ok cron=0_13_*_*_* grace=5m zones=Asia/Tokyo|Europe/Berlin|UTC; `
		office = `ok cron=0_9-17_*_*_* grace=5m zones=Asia/Tokyo|UTC; `
		london = `ok cron=0_12_1_*_* grace=5m zones=Europe/London|UTC; `
		once   = ` cron=0_13_*_*_* zones=Europe/Berlin|UTC`
	)
	winter := `312h; ` + london + `744h; ` + london + `744h; ` + london + `672h; ` + london // until 1 March

	playJobScripts(t, map[string]string{
		"the zone that is due now":   berlin + `in Europe/Berlin; 24h5m; pages due at 2026-11-19 13:00:00 +0100 CET`,
		"a first run by hand":        `2h; ` + berlin + `22h; ` + berlin + `in Europe/Berlin; 24h5m; pages missed`,
		"a later run by hand":        berlin + `5h; ` + berlin + `in Europe/Berlin; 19h5m; pages missed`,
		"a retry at another's time":  berlin + `1h; ` + berlin + `in Europe/Berlin; 23h; ` + berlin + `24h5m; pages missed`,
		"a run by hand from afar":    berlin + `5h; ok cron=0_13_*_*_* zones=America/New_York; in Europe/Berlin; 19h5m; pages missed`,
		"runs by hand after hours":   `20h; ` + office + `in Asia/Tokyo; 2h; ` + office + `1m; ` + office + `13h59m; ` + office + `65m; pages missed`,
		"a ping at the end of a run": `3m; ` + berlin + `in Europe/Berlin; 24h; ` + berlin + `24h2m; pages missed`,
		"a wrong zone is replaced":   `ok cron=0_13_*_*_* tz=Asia/Tokyo; 17h; pages missed; 6h59m50s; ` + berlin + `says is ok again; in Europe/Berlin`,
		"an explicit zone wins":      `ok cron=0_13_*_*_* grace=5m tz=UTC zones=Europe/Berlin; 65m; pages due at 2026-11-18 13:00:00 UTC`,
		"a declaration is in UTC":    `declare cron=0_13_*_*_* grace=5m; ok zones=Europe/Berlin; 65m; pages due at 2026-11-18 13:00:00 UTC`,
		"an hourly job":              strings.Repeat(`ok cron=@hourly grace=5m zones=Asia/Kolkata|Europe/Berlin|UTC; 1h; `, 3) + `5m; pages missed`,
		"a rule, and no zone":        `ok cron=0_13_*_*_* grace=5m zones=Mars|CET-1CEST,M3.5.0,M10.5.0/3|UTC; 24h5m; pages due at 2026-11-19 13:00:00 +0100 CET`,

		"summer time shows UTC":    london + winter + `744h; ` + london + `in UTC; 720h; ` + london,
		"summer time shows London": london + winter + `743h; ` + london + `in Europe/London; 720h5m; pages due at 2027-05-01 12:00:00 +0100 BST`,

		"once takes one run a day":     `wins id=a at=12h` + once + `; ok id=a; 1h; loses id=b at=13h` + once + `; 23h; wins id=c at=36h` + once,
		"a retry at another's time is": `wins id=a at=12h` + once + `; fail id=a; says failed; 59m50s; wins id=b retry at=13h` + once,
	})
}
