package incident_test

import (
	"fmt"
	"testing"
)

// The scripts begin at 12:00 UTC on a Wednesday, which is 13:00 in Berlin.
func TestOnceAcrossZones(t *testing.T) {
	const (
		berlin = ` cron=0_13_*_*_* zones=Europe/Berlin|UTC; `
		utc    = ` cron=0_13_*_*_* zones=UTC; `
		tokyo  = ` cron=0_18_*_*_* zones=Asia/Tokyo|UTC; `
		office = ` cron=0_9-17_*_*_* zones=Europe/Berlin|UTC; `
	)
	runs := func(at, line string) string { return fmt.Sprintf(`wins id=%[1]s at=%[1]s%[2]sok id=%[1]s; `, at, line) }
	skips := func(at, line string) string { return fmt.Sprintf(`loses id=%[1]s at=%[1]s%[2]s`, at, line) }

	twoDays := runs("36h", berlin) + `1h; ` + skips("37h", utc) + `23h; ` + runs("60h", berlin) + `1h; ` + skips("61h", utc)
	untilFour := `4h; ` + runs("16h", office) + `1h; `

	playJobScripts(t, map[string]string{
		"after a run by hand":                `30m; ` + runs("12h30m", berlin) + `30m; ` + skips("13h", utc) + `23h; ` + twoDays + `1h`,
		"after a late start":                 `20s; ` + runs("12h20s", berlin) + `59m40s; ` + skips("13h", utc) + `23h; ` + twoDays + `1h`,
		"after a run by hand at night":       `14h; ` + runs("26h", berlin) + `10h; ` + twoDays + `1h`,
		"a slow machine with the same zones": `20s; ` + runs("12h20s", berlin) + `59m40s; ` + skips("13h", berlin) + `1h`,
		"office hours end once":              untilFour + skips("17h", ` cron=0_9-17_*_*_* zones=UTC; `) + `1h`,

		"a run by hand at another zone's time takes no later run": `1h; ` + runs("13h", berlin) + `23h; ` + runs("36h", berlin) + `1h`,
		"a scheduler in UTC keeps its last hour":                  untilFour + runs("17h", office) + skips("17h2s", office) + `1h`,
		"and its run after one by hand":                           runs("12h", tokyo) + `6h; ` + runs("18h", tokyo) + `24h; ` + runs("42h", tokyo) + `1h`,
	})
}

func TestGraceLimitsOnlyRunsThatNameTheirTiming(t *testing.T) {
	playJobScripts(t, map[string]string{
		"the grace of an earlier ping": `ok ttl=20m grace=1m; 5m; lives 16m ttl=20m id=a; pages has not finished after 16m`,
		"a run by hand":                `ok cron=@hourly grace=1m; 40m; lives 21m id=a; pages has not finished after 21m`,
		"a TTL that changes meanwhile": `ok ttl=20m grace=1m; lives 2m id=a; declare ttl=30m; lives 5m id=a; ok id=a; is ok ok ok`,
		"a pause meanwhile":            `ok ttl=20m grace=1m; lives 2m id=a; pause; resume; lives 5m id=a; ok id=a; is ok ok ok`,
		"a longest duration":           `declare ttl=20m grace=1m max=2m; lives 2m id=a; pages has not finished after 2m`,
	})
}

// The first ping may have come before the leader has removed the job.
func TestPingRightAfterItsDeclarationIsDeleted(t *testing.T) {
	const deleted = `declare cron=@weekly service=storage tag=night; 5s; ok service=cron tag=own; undeclare; `

	playJobScripts(t, map[string]string{
		"a result":     deleted + `ok; 5s; has cron own`,
		"a start":      deleted + `lives 0s id=a; ok id=a; 5s; has cron own`,
		"a plain ping": deleted + `plain; has cron own; 25h; pages after 25h without a ping`,
	})
}

// It is Wednesday, 04:00 in Los Angeles. A page before the last of the next times would be false for a scheduler in that zone.
func TestFirstRunByHandAwaitsTheNextTimeOfEachZone(t *testing.T) {
	const zones = ` grace=5m zones=America/Los_Angeles|UTC; `

	playJobScripts(t, map[string]string{
		"before both":  `ok cron=0_18_*_*_3` + zones + `14h5m; pages due at 2026-11-18 18:00:00 -0800 PST`,
		"between them": `ok cron=0_10_*_*_3` + zones + `166h5m; pages due at 2026-11-25 02:00:00 -0800 PST`,
	})
}
