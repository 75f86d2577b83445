package status

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
)

// runJob reports a run of the job backup as the route of a ping does, and then waits.
func (w *world) runJob(result, wait string) {
	w.Helper()
	ping := registry.Ping{NS: w.ns, ID: "backup", TTL: ttl, DefaultTTL: ttl, Failed: result == "bad"}

	j := job.Load(w.View, w.ns, ping.ID)
	if err := j.Report(job.Report{Ping: ping, Plain: true}, time.Hour); err != nil {
		w.Fatal(err)
	}
	w.apply(j.Command(time.Hour))
	w.play("0s; " + wait)
}

func TestReportCountsRunsOnlyForKnownDays(t *testing.T) {
	const midnight = (day - dawn%day) / minute // the first one after dawn, which is before noon
	const minutesPerDay = day / minute

	w := newWorld(t)
	w.runJob("good", "24h")
	w.runJob("bad", "1m")
	w.runJob("good", "24h")
	w.runJob("good", "12h")

	for _, c := range []struct {
		name     string
		from, to int64
		want     string
	}{
		{"all days", -minutesPerDay, 10 * minutesPerDay, "3 good, 1 bad, earlier days unknown: true"},
		{"the second day", midnight, midnight + minutesPerDay, "1 good, 1 bad, earlier days unknown: false"},
		{"a morning", midnight, midnight + 11*60, "unknown"},
	} {
		things := w.report(c.from, c.to).Things
		if len(things) != 1 {
			t.Fatalf("%s: got %+v, want the job", c.name, things)
		}

		got := "unknown"
		if runs := things[0].Runs; runs != nil {
			got = fmt.Sprintf("%d good, %d bad, earlier days unknown: %v", runs.Good, runs.Bad, runs.KnownSince != 0)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
