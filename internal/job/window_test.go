package job

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestWindowIsTheCurrentOrTheNext(t *testing.T) {
	for _, c := range []struct {
		name, schedule string
		length         time.Duration
		now, want      string // in UTC; the schedule is Berlin's
	}{
		{"at its start", "0 2 * * sun", 2 * time.Hour, "2027-01-03 01:00:00", "2027-01-03 01:00:00"},
		{"at its end", "0 2 * * sun", 2 * time.Hour, "2027-01-03 03:00:00", "2027-01-10 01:00:00"},
		{"the clocks skip its start", "30 2 * * *", time.Hour, "2027-03-28 00:00:00", "2027-03-28 01:00:00"},
		{"the clocks repeat its start", "30 2 * * *", 30 * time.Minute, "2027-10-31 00:45:00", "2027-10-31 00:30:00"},
		{"and it does not recur then", "30 2 * * *", 30 * time.Minute, "2027-10-31 01:15:00", "2027-11-01 01:30:00"},
		{"the latest of many", "* * * * *", wire.MaxSilence, "2027-04-03 01:07:00", "2027-04-03 01:07:00"},
		{"the latest of two", "0,1 2 * * *", 61 * time.Second, "2027-01-03 01:01:00", "2027-01-03 01:01:00"},
	} {
		now, _ := time.Parse(time.DateTime, c.now)
		w := Window(wire.Silence{Schedule: c.schedule, TZ: "Europe/Berlin", ForMS: c.length.Milliseconds()}, wire.Time(now.UnixMilli()))
		if got := w.From.Time().Format(time.DateTime); got != c.want || w.Until.Time().Sub(w.From.Time()) != c.length {
			t.Errorf("%s: got %s until %v, want %s", c.name, got, w.Until.Time(), c.want)
		}
	}
}
