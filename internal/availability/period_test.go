package availability

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/lib/localzone"
)

func at(t testing.TB, text string) time.Time {
	t.Helper()
	parsed, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestRangeOfAPeriod(t *testing.T) {
	now := at(t, "2027-03-31T23:30:00Z")

	for _, c := range []struct {
		period     Period
		zone, want string
	}{
		{Period{}, "UTC", "2027-03-01T00:00:00Z 2027-04-01T00:00:00Z"},
		{Period{}, "Europe/Berlin", "2027-03-31T22:00:00Z 2027-04-30T22:00:00Z"},
		{Period{Month: "last"}, "UTC", "2027-02-01T00:00:00Z 2027-03-01T00:00:00Z"},
		{Period{Month: "last"}, "Europe/Berlin", "2027-02-28T23:00:00Z 2027-03-31T22:00:00Z"}, // it lacks an hour
		{Period{Month: "2026-12"}, "Asia/Kolkata", "2026-11-30T18:30:00Z 2026-12-31T18:30:00Z"},
		{Period{Month: "2023-10"}, "America/Asuncion", "2023-10-01T04:00:00Z 2023-11-01T03:00:00Z"}, // its first midnight is skipped
		{Period{Month: "2020-11"}, "America/Havana", "2020-11-01T04:00:00Z 2020-12-01T05:00:00Z"},   // its first midnight is repeated
		{Period{Since: at(t, "2027-03-05T10:00:00Z")}, "UTC", "2027-03-05T10:00:00Z 2027-03-31T23:30:00Z"},
		{Period{Until: at(t, "2027-02-10T00:00:00Z")}, "UTC", "2027-02-01T00:00:00Z 2027-02-10T00:00:00Z"},
		{Period{Until: at(t, "2027-02-01T00:00:00Z")}, "UTC", "2027-01-01T00:00:00Z 2027-02-01T00:00:00Z"},

		{Period{Month: "2026-13"}, "UTC", "want one such as 2026-12"},
		{Period{Month: "December"}, "UTC", "want one such as 2026-12"},
		{Period{Month: "9999-12"}, "UTC", "want one such as 2026-12"},
		{Period{Month: "last", Since: now}, "UTC", "give either month, or since and until"},
		{Period{Since: now, Until: now}, "UTC", "since must be the earlier one"},
	} {
		zone, err := localzone.Load(c.zone)
		if err != nil {
			t.Fatal(err)
		}

		since, until, err := c.period.Range(zone, now)
		got := since.UTC().Format(time.RFC3339) + " " + until.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v in %s: got %s, want %s", c.period, c.zone, got, c.want)
		}
	}
}
