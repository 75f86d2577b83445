package incident_test

import "testing"

func TestRules(t *testing.T) {
	for name, script := range map[string]string{
		"a machine is back only by itself": `
			agent db1; 1m; kill agent:db1; 11s; news: agent:db1 died
			agent web7; 5m; open: machine db1 died 0/1; news:
			agent db1; 2s; news: agent:db1 back, machine db1 recovered; ended: machine db1 recovered after 5m1s`,
		"a drain is no recovery": `
			up pg-1; 1m; critical pg-1; 1s; news: pg-1 critical
			drain pg-1; 5m; leave pg-1; 5m; news:; open: service pg critical 0/1
			up pg-2; 29s; news:; 2s; news: service pg recovered`,
		"a stop after a crash is no recovery": `
			up web-1 web-2 web-3; 1m; kill web-1; 11s; leave web-2; 4m; open: service web died 1/3
			up web-1; 4m; news: web-1 died, web-1 back; open: service web died 2/3
			up web-4; 1m; open:`,
		"restarts within the TTL are a crash loop": `
			up app; 1m; up app; 5s; up app; 5s; open:
			up app; 5s; news: app crash_loop
			up app; 5s; up app; 5s; up app; 9m; news:; open: instance app crash_loop 1/1 flapping
			61s; news: app back, instance app recovered`,
		"rare restarts are none": `up app; 6m; up app; 6m; up app; 6m; up app; 6m; up app; 1m; news:`,
		"a dead job stays open": `
			ping backup report; 30m; ping report; 31m; news: backup died
			leave report; 72h; open: job backup died 0/1
			ping backup; 2s; news: backup back, job backup recovered`,
		"a job that fails again is not back": `ping-fail backup; 1m; news: backup died; ping-fail backup; 1m; ping-fail backup; 1m; news:; open: job backup died 0/1`,
		"a job stands in for no instance": `
			up cron-1; ping backup; expect service cron min=1; 1m; leave cron-1; 31s; news: service cron missing
			leave backup; 25h; ping report; 1m; open: service cron missing 0/1; up cron-2; 1m; news: service cron recovered`,
		"a job is retired":          `ping backup; 61m; ping backup; leave backup; 2s; news: backup died, job backup retired`,
		"a short run is a recovery": `up sync; fail sync; 1m; up sync; 200ms; leave sync; 2s; news: sync died, instance sync finished`,
		"a critical instance dies with its machine": `
			agent db1; on db1 pg-1; 1m; critical pg-1; 1m; news: pg-1 critical
			kill agent:db1; 11s; news: agent:db1 died, pg-1 died; open: machine db1 died 0/1, service pg critical 0/1`,
		"the last instance is evicted": `up web-1; 1m; evict web-1; 1s; open: service web died 0/1`,
		"a standby takes over": `
			contend cron:a cron:b; 1m; kill cron:a; 11s; news: cron:a died
			11s; news: lock cron recovered`,
		"a standby that died too takes nothing over": `
			contend cron:a cron:b; 1m; kill cron:a; 3s; kill cron:b; 1m; open: lock cron died 0/1; ended:`,
		"a rolling deploy is quiet": `
			up web-1 web-2; 1m; starting web-3; 20s; pass web-3; drain web-1; 5s; leave web-1
			drain web-2; leave web-2; starting web-4; 29s; pass web-4; 1h; news:`,
		"an instance that never passes its check": `
			up web-1; 1m; starting web-2; 31s; news: web-2 critical; 1h; open: service web critical 1/1
			leave web-2; 1s; news: service web recovered`,
		"a replacement starts before the expiry": `
			up web-1 web-2; 1m; kill web-1; 2s; up web-3; 9s; news: web-1 died; 22s; news: service web recovered`,
		"the dead are not each other's neighbours": `
			up web-1; 1m; kill web-1; 1s; up web-2; 2s; fail web-2; 1s; up web-3; 1h; open:`,
		"a recovery that counted a dead instance is taken back": `
			up web-1 web-2; 1m; fail web-1; 1m; kill web-2; 5s; up web-1; 1h; open: service web died 1/2`,
		"a crash loop with changing ids is one incident": `
			up web-1; 1m; fail web-1; 5s; up web-2; 5s; fail web-2; 5s; up web-3; 5s; fail web-3; 5s; news: web-1 died, web-2 died, web-3 died
			up web-4; 5s; fail web-4; 5s; up web-5; 9m; news:; open: service web died 1/1 flapping
			61s; news: service web recovered`,
		"flapping hides nothing worse": `
			up web-1 web-2; 1m; fail web-1; 5s; up web-1; 5s; fail web-1; 5s; up web-1; 5s; fail web-1; 5s; up web-1; 5s
			news: web-1 died, web-1 back, service web recovered, web-1 died, web-1 back, service web recovered, web-1 died
			fail web-1; 5s; news:; fail web-2; 1s; news: web-2 died`,
		"a flapping service that stays down is told again": `
			up web-1; 1m; fail web-1; 5s; up web-1; 5s; fail web-1; 5s; up web-1; 5s; fail web-1; 5s; up web-1; 5s
			news: web-1 died, web-1 back, service web recovered, web-1 died, web-1 back, service web recovered, web-1 died
			fail web-1; 29s; news:; 2s; news: web-1 died
			up web-1; 5s; fail web-1; 29s; news:; 2s; news: web-1 died`,
		"the first death of another instance is always told": `
			up web-1 web-2; 1m; fail web-1; 5s; up web-1; 5s; fail web-1; 5s; up web-1; 5s; fail web-1; 5s; up web-1; 5s
			news: web-1 died, web-1 back, service web recovered, web-1 died, web-1 back, service web recovered, web-1 died
			fail web-2; 1s; news: web-2 died`,
		"single deaths of different instances are no flapping": `
			up web-1 web-2 web-3; 1m; fail web-1; 5s; up web-1; 5s; fail web-2; 5s; up web-2; 5s; fail web-3; 5s; up web-3; 5s; open:`,
		"a return with a critical check is told":          `up pg-1; 1m; fail pg-1; 1m; news: pg-1 died; starting pg-1; 31s; news: pg-1 critical`,
		"a rollback beside a critical instance is no end": `up web-1; 1m; critical web-1; 1m; up web-2; 5s; leave web-2; 1h; open: service web critical 0/1`,
		"a restart that dies before its check passes":     `up web-1 web-2 web-3; 1m; starting web-1; 5s; kill web-1; 1h; open: service web died 2/3`,
		"an instance is replaced before its machine expires": `
			agent db1; on db1 web-1; 1m; kill agent:db1; 2s; up web-2; 1m; open: machine db1 died 0/1`,
		"a drained machine is there": `
			agent db1; expect machine db1; 1m; drain agent:db1; 1h; news:
			kill agent:db1; 1m; open: machine db1 died 0/1; agent db1; drain agent:db1; 5s; open:`,
		"orderly takeovers are no crash loop": `up app; 1m; drain app; up app; 1m; drain app; up app; 1m; drain app; up app; 1m; news:`,
		"a draining holder holds its lock":    `contend cron:a; expect lock cron; 1m; drain cron:a; 1h; news:`,
		"a declared device is judged by itself": `
			device valve-1 valve-2; expect instance valve-1; 5m; open:
			kill valve-1 valve-2; 1m; open: device valve-1 died 0/1
			device valve-1; 1m; open:
			kill valve-1; 1m; withdraw instance valve-1; 1m; device valve-1; 1m; open:
			kill valve-1; 1m; open:`,
		"devices and clean stops are no incidents": `device chat-1; up web-1; 1m; kill chat-1; leave web-1; 1h; news:`,

		"a minimum": `
			up web-1 web-2; expect service web min=2; 1m; leave web-1; 29s; news:
			2s; news: service web missing; open: service web missing 1/2
			up web-3; 31s; ended: service web recovered after 31s`,
		"every new low is news": `
			up web-1 web-2 web-3; expect service web min=3; 1m; leave web-1; 1m; news: service web missing
			leave web-2; 20s; up web-2; 1h; news:
			leave web-2 web-3; 31s; news: service web missing; open: service web missing 0/3`,
		"also after a dismissal": `
			up web-1 web-2; expect service web min=3; 1m; dismiss; 1h; open:; leave web-1; 31s; open: service web missing 1/3`,
		"and beside a silenced instance": `
			up web-1 web-2 web-3; expect service web min=2; 1m; silence id web-1 24h; fail web-1; 5s; leave web-2 web-3; 29s; news:
			2s; news: service web died`,
		"a moment of health does not restart the grace": `
			up web-1; expect service web min=1; 1m; leave web-1; 29s; up web-1; 10ms; leave web-1; 2s; news: service web missing`,
		"but each step of a rolling deploy has its own": `
			up web-1 web-2; expect service web min=2; 1m; leave web-1; 25s; up web-3; 10ms; leave web-2; 25s; up web-4; 1h; news:`,
		"shortages flap": `
			up app; expect instance app; 1m; leave app; 31s; up app; 2s; leave app; 31s; up app; 6m; leave app; 31s; up app; 1m
			open: instance app missing 1/1 flapping`,
		"a long grace outlasts the event log": `up app; expect instance app grace=72h; 100h; leave app; open:; 71h; news:; 61m; news: instance app missing`,
		"a clock that was ahead disables nothing": `
			clock 24h; up app; expect instance app; 1m; clock -24h; 1m; leave app; 1m; news: instance app missing`,
		"a minimum ends what a scale-down left open": `
			up web-1 web-2 web-3; 1m; fail web-1; 1h; expect service web min=2; 1s; news: web-1 died, service web recovered`,
		"a new expectation has its grace": `
			1h; expect machine db1 grace=10m; 9m; news:; 61s; open: machine db1 missing 0/1
			withdraw machine db1; 1s; ended: machine db1 withdrawn after 10m1s`,
		"an expected id is not replaced": `
			up pg-1 pg-2; expect instance pg-1; 1m; fail pg-1; up pg-3; 1h; open: instance pg-1 died 0/1`,
		"a lock must be held": `contend cron:a; expect lock cron; 1m; leave cron:a; 31s; open: lock cron missing 0/1; contend cron:b; 2s; open:`,
		"nor the last instance": `
			up web-1 web-2; expect service web tolerate=5; 1m; fail web-1; 1h; news:; fail web-2; 31s; news: web-1 died, web-2 died`,

		"a dismissal": `
			up web-1 web-2; 1m; fail web-1; 1m; dismiss; 1h; news: web-1 died, service web dismissed
			fail web-2; 1s; open: service web died 0/1`,
		"a dismissed expectation stays quiet until it breaks again": `
			expect machine db1; 1m; dismiss; 1h; open:; news: machine db1 missing, machine db1 dismissed
			agent db1; 1m; leave agent:db1; 31s; news: machine db1 missing`,
		"a dismissed check does not hold the next incident": `
			up web-1 web-2; 1m; critical web-1; 1m; dismiss; 1m; fail web-2; 1m; up web-2; 31s; open:`,

		"a silence covers a machine and its instances": `
			agent db1; on db1 pg-1; 1m; silence any DB1 2h; kill agent:db1; 1h; news:
			agent db1; 61m; news: pg-1 died`,
		"and their planned stop": `
			agent db1; on db1 pg-1 web-1; up web-2; expect instance pg-1; expect service web min=2; expect machine db1; 1m
			silence machine db1 2h; leave agent:db1; 119m; news:
			2m; news: machine db1 missing, instance pg-1 missing, service web missing`,
		"a silence hides no other instance": `
			up web-1 web-2 web-3; 1m; silence tag tag-web-1 1h; fail web-1; 1m; news:; fail web-2; 1s; news: web-2 died`,
		"what recovered during a silence is not told": `up web-1; 1m; silence service web 1h; fail web-1; 1m; up web-1; 2h; news:`,
		"an open incident is told again after a silence": `
			up web-1; 1m; fail web-1; 1s; news: web-1 died; silence id web-1 1h; 59m; news:; 2m; news: web-1 died`,
		"a shortage is told after a silence": `
			up web-1; expect service web min=1; silence any web 1h; leave web-1; 59m; news:; 2m; news: service web missing`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}
