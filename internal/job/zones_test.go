package job

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestPOSIXRuleAgreesWithItsZone(t *testing.T) {
	for rule, name := range map[string]string{
		"CET-1CEST,M3.5.0,M10.5.0/3": "Europe/Berlin",
		"<+0530>-05:30":              "Asia/Kolkata",
		"<+1000>-10:00<+1100>-11:00,M10.1.0/02:00,M4.1.0/03:00": "Australia/Sydney",
	} {
		byRule := scheduleOf(wire.Timing{Schedule: "30 2 * * *", TZ: rule})
		byName := scheduleOf(wire.Timing{Schedule: "30 2 * * *", TZ: name})

		for at := someDay; at.Before(someDay.AddDate(3, 0, 0)); at = byName.next(at) {
			if got, want := byRule.next(at), byName.next(at); !got.Equal(want) {
				t.Fatalf("%s: got %v, want %v", rule, got, want)
			}
		}
	}
}

func TestOnlyZonesAreCandidates(t *testing.T) {
	got := readable([]string{"", "Local", "Mars", "../UTC", "CET-1CEST,M13.1.0,M1.1.0", "JST-9\n", "JST-9", "UTC"})
	if want := []string{"JST-9", "UTC"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Cron follows any one of the candidates, somebody also runs the job by hand, and the clocks change.
func TestPunctualJobIsLateInNoZone(t *testing.T) {
	const graceMS = 10 * 60_000
	candidates := []string{"America/New_York", "Europe/London", "Asia/Kolkata", "UTC"}
	start := time.Date(2027, time.March, 11, 0, 0, 0, 0, time.UTC)

	for _, text := range []string{"30 2 * * *", "0 3 * * 1-5", "0 9-17/2 * * *", "0 */6 * * *", "15 1,23 * * 0"} {
		for seed, actual := range candidates {
			t.Run(fmt.Sprint(text, " in ", actual), func(t *testing.T) {
				cron := scheduleOf(wire.Timing{Schedule: text, TZ: actual})
				random := rand.New(rand.NewPCG(uint64(seed), 1))
				r := newReplica()
				runAt := func(at time.Time) {
					r.Advance(at.UnixMilli() - r.Wall)
					report := Report{Timing: TimingChange{Schedule: &text, Zones: candidates, GraceMS: new(int64(graceMS))}}
					report.ID = strconv.FormatInt(r.Wall, 10)
					r.apply(0, r.plan(t, "job", report))

					deadline := Load(r.View, "a", "job").Deadline.Time()
					if next := cron.next(at); !deadline.After(next) {
						t.Fatalf("after a run at %v: got the deadline %v, want one after %v", at, deadline, next)
					}
				}

				for at := start; at.Before(start.AddDate(0, 0, 21)); at = cron.next(at) {
					next := cron.next(at)
					if random.IntN(3) == 0 {
						runAt(at.Add(time.Minute + time.Duration(random.Int64N(int64(next.Sub(at)-time.Minute)))))
					}
					runAt(next.Add(time.Second))
				}
			})
		}
	}
}
