package incident_test

import (
	"testing"
	"testing/synctest"
)

func playAll(t *testing.T, scripts map[string]string) {
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newCalendar(t).play(script) })
		})
	}
}

func TestPauseDoesNotHealAJob(t *testing.T) {
	const failed = `fail cron=@daily out=disk_full; says failed; 2m; pause; says was paused; 1h; `

	playAll(t, map[string]string{
		"failed":          failed + `resume; says backup failed at 2026-11-18 12:00:00 UTC > disk full; is failed failed; 1h; ok; says is ok again`,
		"hung":            `start cron=@daily max=10m; 10m; says has not finished; 2m; pause; says was paused; 1h; resume; says has not finished; is hung hung`,
		"late":            `ok cron=@daily grace=5m; 12h5m; says is late; 2m; pause; says was paused; 72h; resume; says due at 2026-11-19 00:00; is late missed ok`,
		"without record":  `plain ttl=5h; 5h; says is late; 2m; pause; says was paused; 1h; resume; says is late; is late missed ok`,
		"resumed at once": `fail cron=@daily; says failed; 2m; pause; resume; 1h; is failed failed; ok; says is ok again`,
		"paused twice":    failed + `pause; resume; says failed; 1h; pause; says was paused; 1h; resume; says failed`,
		"still stuck":     `lives 1m cron=@daily max=1m id=a; says has not finished; pause; says paused; lives 2m id=a; resume; says has not finished`,
		"registered":      failed + `register; resume; is failed failed; 1m; leave; says failed`,

		"a success during the pause clears it": failed + `ok; is paused ok failed; resume; 5h; is waiting ok failed`,
		"a start does not":                     failed + `start; resume; says failed; is failed running failed`,
		"a failure during the pause stands":    `ok cron=@daily; pause; fail; 1h; is paused failed ok; resume; says failed`,
		"missed runs do not":                   `ok cron=@hourly; pause; 72h; resume; 1h; is waiting ok`,

		"a retry may still come": `fail cron=@daily await; pause; 10m; resume; 10m; ok; 5h; is ok ok failed`,
		"unless its time is up":  `fail cron=@daily await; pause; 5h; is paused failed; resume; says failed`,

		"the tolerance stays used up": `declare cron=@daily tolerate=1; fail; 1m; fail; says failed; 2m; pause; says was paused; 1h; resume; says failed`,
		"or partly so":                `declare cron=@daily tolerate=2; fail; 1m; fail; 1m; pause; 1h; resume; 1m; fail; says failed`,
		"and a resume uses none":      `declare cron=@daily tolerate=1; fail; 1m; pause; resume; 1m; pause; 1m; resume; 1h; is failed failed`,
		"a success restores it":       `declare cron=@daily tolerate=1; fail; 1m; ok; 1m; fail; 1m; pause; 1h; resume; 1h; is failed failed ok failed`,
	})
}

func TestDeletedDeclarationLeavesNothing(t *testing.T) {
	playAll(t, map[string]string{
		"a job without a timing of its own is retired": `declare cron=@daily; plain; undeclare; 5s; is gone; 100h`,
		"with its incident":                            `declare cron=@hourly; plain; 2h; says is late; 2m; undeclare; says was retired; 100h`,
		"also if it has a ping key":                    `declare cron=@weekly; key; undeclare; 400h; is gone`,
		"its next ping makes a new job":                `declare cron=@hourly service=db tag=a; plain tag=b; 5s; undeclare; 5s; plain; has  b; 25h; says is late`,
		"likewise after a retirement":                  `declare service=db; plain tag=b; pause; retire; plain; has  b`,
		"a paused job stays paused":                    `declare cron=@hourly; plain; pause; undeclare; 5s; plain; 100h; is paused ok ok`,

		"its own schedule takes over":     `declare cron=@hourly; ok cron=@daily; undeclare; 13h; says due at 2026-11-19 00:00`,
		"or its own TTL":                  `declare cron=@hourly; plain ttl=5h; undeclare; 5h; says missed`,
		"even if that equals the default": `declare cron=@hourly; plain ttl=25h; undeclare; 25h; says missed`,
		"or its own longest duration":     `declare max=1m; ok cron=@daily max=2h; undeclare; start; 2h; says has not finished after 2h`,
		"or its own labels":               `plain service=cron tag=b; declare service=db; 5s; has db b; plain service=cron; has db b; undeclare; 5s; has cron b`,

		"a run that only it has wanted is not missed": `declare cron=@hourly; ok cron=@daily; 2h; says is late; 2m; undeclare; says is ok again; is ok missed ok`,
		"unless the job is late anyway":               `declare cron=@hourly; ok ttl=90m; 2h; says is late; 2m; undeclare; 1h; is late missed ok`,
		"a failure stands":                            `declare cron=@hourly; fail cron=@daily; says failed; undeclare; 5h; is failed failed`,

		"a deleted schedule":          `declare cron=@hourly; plain ttl=5h; 2h; says is late; 110s; declare; says is ok again; 177m50s; says missed`,
		"of a job that has never run": `declare cron=@hourly; 2h; says is late; 2m; declare; says is ok again; is waiting missed; 24h`,
		"deleted labels":              `declare service=db tag=a; plain service=cron tag=b; has db a; declare; 5s; has cron b`,
		"a changed schedule is none":  `declare cron=@hourly; 2h; says is late; 2m; declare cron=@daily; 1h; is late missed`,
	})
}
