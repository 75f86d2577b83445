package status

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestAvailabilityTable(t *testing.T) {
	const minute, day = 60_000, 24 * 60 * 60_000
	const since = 1_796_079_600_000 // December 2026 in Berlin

	report := wire.AvailabilityReport{Since: since, Until: since + 31*day, Things: []wire.ThingAvailability{
		{Kind: "job", Name: "backup", Percent: new(93.5), Outages: 2, DownMS: 2 * day, LongestMS: day, Runs: &wire.RunCounts{Good: 29, Bad: 2}},
		{Kind: "service", Name: "shop\x1b[2J", Percent: new(99.999), Outages: 1, DownMS: 500, LongestMS: 500, SilencedMS: 45 * minute},
		{Kind: "job", Name: "sync", Percent: new(100.0), UnknownMS: 9 * day, Runs: &wire.RunCounts{Good: 22, KnownSince: since + 9*day}},
		{Kind: "job", Name: "old", ExcusedMS: 31 * day},
	}}
	node := &fakeNode{others: map[string]any{wire.PathAvailabilityReport: report}, staleness: 5000}
	node.start(t)

	got, warning := rollcall.Run(t, exit.Done, "availability", "--tz", "Europe/Berlin")
	want := strings.TrimPrefix(`
Availability in namespace default, from 2026-12-01 00:00:00 +0100 CET to 2027-01-01 00:00:00 +0100 CET

KIND     NAME      AVAILABLE  OUTAGES  DOWN  LONGEST  SILENCED  UNKNOWN  EXCUSED  RUNS
job      backup     93.500%   2        2d    24h      -         -        -        29 good, 2 bad
service  shop�[2J   99.999%   1        <1s   <1s      45m       -        -        -
job      sync      100.000%   0        -     -        -         9d       -        22 good, 0 bad since 2026-12-10
job      old       -          -        -     -        -         -        31d      unknown
`, "\n")
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	wantAll(t, warning, "this may be out of date")
}

func TestAvailabilitySaysThatANodeIsTooOld(t *testing.T) {
	new(fakeNode).start(t)

	_, message := rollcall.Run(t, exit.Failed, "availability")
	wantAll(t, message, "too old for this command: upgrade it")
}
