package flagparse_test

import (
	"io"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
)

var now = time.Date(2027, time.January, 8, 10, 0, 0, 0, time.UTC)

func clockIn(t *testing.T, name string) flagparse.Clock {
	t.Helper()

	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return flagparse.Clock{Now: now, Zone: zone, Echo: io.Discard}
}

func TestTypedTimes(t *testing.T) {
	const berlin, santiago = "Europe/Berlin", "America/Santiago"

	for _, test := range []struct{ zone, text, want string }{
		{berlin, "10m", "2027-01-08T09:50:00Z"},
		{berlin, "2027-01-03 02:00", "2027-01-03T01:00:00Z"},
		{berlin, "2027-07-03T2:00:05.5", "2027-07-03T00:00:05.5Z"},
		{berlin, "2027-01-03", "2027-01-02T23:00:00Z"},
		{berlin, "2027-01-03 UTC", "2027-01-03T00:00:00Z"},
		{berlin, "2027-01-03T02:00:00Z", "2027-01-03T02:00:00Z"},
		{berlin, "2027-01-03T02:00:00-05:30", "2027-01-03T07:30:00Z"},
		{berlin, "03:10:07 UTC+09:00 on 2026-03-01", "2026-02-28T18:10:07Z"},

		{berlin, "2027-03-28 01:59", "2027-03-28T00:59:00Z"},
		{berlin, "2027-03-28 02:00", "skip that time, and continue at '2027-03-28 03:00:00 +0200 CEST'"},
		{berlin, "2027-03-28 03:00", "2027-03-28T01:00:00Z"},
		{berlin, "2027-10-31 02:30", "twice: want '2027-10-31 02:30:00 +0200 CEST' or '2027-10-31 02:30:00 +0100 CET'"},
		{berlin, "2027-10-31 02:30:00 +0100 CET", "2027-10-31T01:30:00Z"},
		{berlin, "2027-10-31 03:00", "2027-10-31T02:00:00Z"},
		{"Australia/Lord_Howe", "2027-04-04 01:45", "twice: want '2027-04-04 01:45:00 +1100' or '2027-04-04 01:45:00 +1030'"},
		{santiago, "2027-09-05", "2027-09-05T04:00:00Z"}, // that day begins at 01:00

		{berlin, "yesterday", "want a time"},
		{berlin, "-10m", "want a time"},
		{berlin, "2027-02-30 02:00", "want a time"},
		{berlin, "0001-01-01 02:00", "want a time"},
		{berlin, "2027-01-03 02:00 CST", "want a time"},
	} {
		at, err := clockIn(t, test.zone).Past("--at", test.text)
		got := at.UTC().Format(time.RFC3339Nano)
		if err != nil {
			got = err.Error()
		}

		if !strings.Contains(got, test.want) {
			t.Errorf("%s in %s: got %s, want %s", test.text, test.zone, got, test.want)
		}
	}
}

func TestPrintedTimesCanBePastedInAnyZone(t *testing.T) {
	at := wire.Time(now.UnixMilli())
	printed := []string{render.Time(at), render.Minute(at), render.SecondCell(at), render.MillisecondCell(at)}
	for _, name := range []string{"UTC", "Europe/London", "America/Chicago", "Asia/Kathmandu"} {
		printed = append(printed, words.Time(now.In(clockIn(t, name).Zone)))
	}

	for _, text := range printed {
		if got, err := clockIn(t, "Asia/Tokyo").Future("--from", text); err != nil || !got.Equal(now) {
			t.Errorf("%s: got %v and %v, want %v", text, got, err, now)
		}
	}
}
