package job

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/localzone"
)

func mustParse(t *testing.T, text, name string) *schedule {
	t.Helper()
	zone, err := localzone.Load(name)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseSchedule(text, zone)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRunsFollowCron(t *testing.T) {
	const layout = "2006-01-02T15:04-0700"
	for _, c := range []struct{ schedule, zone, times string }{
		{"30 2 * * *", "Europe/Berlin", "2027-03-27T02:30+0100 2027-03-28T03:00+0200 2027-03-29T02:30+0200"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-30T02:30+0200 2027-10-31T02:30+0200 2027-11-01T02:30+0100"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-31T02:10+0100 2027-11-01T02:30+0100"},
		{"0 3 * * *", "Europe/Berlin", "2027-10-30T03:00+0200 2027-10-31T03:00+0100"},
		{"30 * * * *", "Europe/Berlin", "2027-03-28T01:30+0100 2027-03-28T03:30+0200"},
		{"@hourly", "Europe/Berlin", "2027-10-31T01:00+0200 2027-10-31T02:00+0200 2027-10-31T02:00+0100 2027-10-31T03:00+0100"},
		{"0 */2 * * *", "Europe/Berlin", "2027-03-28T00:00+0100 2027-03-28T04:00+0200"},
		{"@daily", "America/Santiago", "2025-09-06T00:00-0400 2025-09-07T01:00-0300 2025-09-08T00:00-0300"},
		{"15 2 * * *", "Australia/Lord_Howe", "2027-10-02T02:15+1030 2027-10-03T02:30+1100 2027-10-04T02:15+1100"},
		{"0 12 * * *", "Europe/Berlin", "2040-12-30T12:00+0100 2040-12-31T12:00+0100 2041-01-01T12:00+0100"},
		{"0 0 13 * fri", "", "2027-01-08T00:00+0000 2027-01-13T00:00+0000 2027-01-15T00:00+0000"},
		{"0 0 */2 * fri", "", "2027-01-01T00:00+0000 2027-01-15T00:00+0000"},
		{"05 04 * * 6-7", "", "2027-01-02T04:05+0000 2027-01-03T04:05+0000 2027-01-09T04:05+0000"},
		{"0 3 1 */3 *", "Europe/Berlin", "2027-01-01T03:00+0100 2027-04-01T03:00+0200 2027-07-01T03:00+0200"},
		{"@yearly", "Europe/Berlin", "2027-01-01T00:00+0100 2028-01-01T00:00+0100"},
		{"0 0 29 2 *", "Europe/Berlin", "2092-02-29T00:00+0100 2096-02-29T00:00+0100 2104-02-29T00:00+0100"},
		{"0 0 * 2 mon#5", "Europe/Berlin", "2027-01-01T00:00+0100 2044-02-29T00:00+0100 2072-02-29T00:00+0100 2112-02-29T00:00+0100"},
		{"0 0 * * 5L", "", "2027-01-01T00:00+0000 2027-01-29T00:00+0000 2027-02-26T00:00+0000"},
		{"0 0 1 * friL,7l", "", "2027-01-01T00:00+0000 2027-01-29T00:00+0000 2027-01-31T00:00+0000 2027-02-01T00:00+0000"},
		{"*/60 0 L * *", "Asia/Kathmandu", "2028-01-31T00:00+0545 2028-02-29T00:00+0545"},
	} {
		s, times := mustParse(t, c.schedule, c.zone), strings.Fields(c.times)
		if _, err := CheckTiming(wire.Timing{Schedule: c.schedule, TZ: c.zone}, wire.MaxPingTTL, someDay); err != nil {
			t.Errorf("%s: %v", c.schedule, err)
		}
		for i, want := range times[1:] {
			from, _ := time.Parse(layout, times[i])
			if got := s.next(from).In(s.zone).Format(layout); got != want {
				t.Errorf("%s in %s after %s: got %s, want %s", c.schedule, c.zone, times[i], got, want)
			}
		}
	}
}

var someDay = time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)

func TestBadTimingIsRefused(t *testing.T) {
	const day = 24 * 60 * 60_000
	for timing, want := range map[wire.Timing]string{
		{Schedule: "0 0 31W 2 *"}:                        "never fires",
		{Schedule: "0 0 */31 * mon#2"}:                   "never fires",
		{Schedule: "* 2 * 3 sun#L", TZ: "Europe/Berlin"}: "never fires",
		{TTLMS: 40 * day, GraceMS: day}:                  "40 days between",
		{Schedule: "0 0 30 2 *"}:                         "five time fields",
		{Schedule: "0 0 3 * * *"}:                        "five time fields",
		{Schedule: ", * * * *"}:                          "five time fields",
		{TZ: "right/Europe/Berlin"}:                      "Europe/Berlin",
		{Schedule: "@reboot"}:                            "five time fields",
		{Schedule: "@every 1h"}:                          "use ttl",
		{Schedule: "TZ=UTC @daily"}:                      "with tz",
		{Schedule: "@daily", TTLMS: day}:                 "not both",
		{Schedule: "@daily", TZ: "Local"}:                "Europe/Berlin",
		{Schedule: "@daily", TZ: "CEST"}:                 "Europe/Berlin",
	} {
		if _, err := CheckTiming(timing, wire.MaxPingTTL, someDay); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", timing, err, want)
		}
	}
}

func FuzzAcceptedScheduleHasANextRun(f *testing.F) {
	for _, text := range []string{"30 2 * * 1-5", "@monthly", "*/7 1,2 LW * ?", "0 0 * * fri#2"} {
		f.Add(text, uint16(2065))
	}
	f.Fuzz(checkNextRun)
}

func checkNextRun(t *testing.T, text string, hours uint16) {
	now := someDay.Add(time.Duration(hours) * time.Hour)
	if _, err := CheckTiming(wire.Timing{Schedule: text, TZ: "Europe/Berlin"}, wire.MaxPingTTL, someDay); err != nil || text == "" {
		return
	}
	if gap := mustParse(t, text, "Europe/Berlin").next(now).Sub(now); gap <= 0 || gap >= never {
		t.Errorf("the run after %v is %v away", now, gap)
	}
}
