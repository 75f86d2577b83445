package job

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var calendarForms = []string{
	"minutely", "hourly", "daily", "weekly", "monthly", "quarterly", "semiannually", "yearly", "annually", "DAILY utc",
	"Mon..Fri 02:30", "Sat-Sun", "monday,Wed..THURSDAY, 6,18:00:00", "*:0/20", "*:30", "0/2:00", "02:00", "02,03:10,50", "3:0:0.0",
	"*-*~01", "*-02~03", "*-*~1..7/2", "*-2~*", "*-*~1 *:21", "Fri *-*~07/1 18:00", "Mon *-*-1..7 4:00", "Sun *-*-29..31", "02-29", "*-1/3-1/10",
	"weekly Pacific/Auckland", "*-*-* 02:30:00 America/New_York",
}

// drawCalendarEvent returns an event that systemd accepts, and that fires. Its repetitions have an end, because
// systemd 252 can skip a run when one without an end overflows into the next month.
func drawCalendarEvent(r *rand.Rand) string {
	list := func(low, high int) string {
		first := low + r.IntN(high-low)
		last := first + 1 + r.IntN(high-first)
		step := 1 + r.IntN(last-first)
		return []string{
			"*", fmt.Sprintf("%02d", first), fmt.Sprintf("%d,%d", last, first), fmt.Sprintf("%d..%d", first, last),
			fmt.Sprintf("%d..%d/%d", first, high, step), fmt.Sprintf("%d..%d/%d,%d", first, last, step, high),
		}[r.IntN(6)]
	}
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	weekdays := pick("Sun ", "Mon..Fri ", "Tue,Fri-Sun ") + pick("", "*-*-* ", "*-"+list(1, 12)+"-8..14 ", "*-*~07/1 ")
	return strings.TrimSpace(pick("", weekdays, weekdays, "*-"+list(1, 12)+"-"+list(1, 28)+" ", "*-"+list(1, 28)+" ", "*-*~"+pick("1", "7/1", "9/4", "2..20/3", "3,5")+" ") +
		list(0, pickHour(r)) + ":" + list(0, 59) + pick("", ":00") + pick("", "", "", " UTC", " Europe/London"))
}

// pickHour favours the hours in which the clocks change.
func pickHour(r *rand.Rand) int { return []int{4, 23}[r.IntN(2)] }

func TestRunsFollowSystemd(t *testing.T) {
	testenv.NeedPrograms(t, "systemd-analyze")
	const layout, iterations = "2006-01-02 15:04:05 MST", 12
	events, r := calendarForms, rand.New(rand.NewPCG(1, 2))
	for range testenv.Length(100, 500) {
		events = append(events, drawCalendarEvent(r))
	}
	inUTC := regexp.MustCompile(`\(in UTC\): \w+ (.*)`)
	for _, base := range []string{"2027-01-01 00:10:00 UTC", "2027-03-27 23:40:00 UTC", "2027-10-30 23:40:00 UTC", "2028-02-27 12:00:00 UTC"} {
		cmd := exec.Command("systemd-analyze", append([]string{"calendar", fmt.Sprint("--iterations=", iterations), "--base-time=" + base}, events...)...)
		cmd.Env = []string{"TZ=Europe/Berlin"}
		out, err := cmd.CombinedOutput()
		events := slices.DeleteFunc(slices.Clone(events), func(event string) bool { // systemd gives up if a repetition overflows into a skipped hour
			return strings.Contains(string(out), "next elapse for '"+event+"'")
		})
		blocks := strings.Split(string(out), "Normalized form")[1:]
		if len(blocks) < len(calendarForms) || len(blocks) != len(events) {
			t.Fatalf("%v: %d results for %d events: %s", err, len(blocks), len(events), regexp.MustCompile(`Failed.*`).FindAll(out, 5))
		}
		for i, event := range events {
			s, runs := mustParse(t, event, "Europe/Berlin"), inUTC.FindAllStringSubmatch(blocks[i], -1)
			if len(runs) == 0 {
				t.Errorf("%s: systemd lists no run: %s", event, blocks[i])
			}
			after, _ := time.Parse(layout, base)
			for _, run := range runs {
				want, _ := time.Parse(layout, run[1])
				hour := want.In(s.zone).Hour()
				optional := strings.Contains(event, "~") && (want.Add(time.Hour).In(s.zone).Hour() == hour || want.Add(-time.Hour).In(s.zone).Hour() == hour)
				if got := s.next(after); got.Before(want) || got.After(want) && !optional {
					t.Errorf("%s after %v: got %v, but systemd says %v", event, after, got, want)
				}
				after = want
			}
		}
	}
}

func TestRefusalOfACalendarEventNamesThePart(t *testing.T) {
	for event, want := range map[string]string{
		"*:*:0/10": `second "0/10"`, "03:00:30": `second "30"`, "2027-*-01": `year "2027"`, "*-13-01": `month "13"`,
		"Fri *-*-13": `day "13"`, "*-*-32": `day "32"`, "*-*~29": `day from the end "29"`, "24:00": `hour "24"`, "5..3:00": `hour "5..3"`, "*:*/5": `minute "*/5"`,
		"*:0/0": `minute "0/0"`, "Sun..Tue": `weekday "Sun..Tue"`, "nightly": "five time fields", "0 3 * *": "five time fields",
		"daily CEST": `time zone "CEST"`, "daily Local": `time zone "Local"`, "02-30": "never fires", "Sun 03~7/1 02:30 Europe/Berlin": "never fires",
	} {
		if field, err := CheckTiming(wire.Timing{Schedule: event}, wire.MaxPingTTL, someDay); field != "schedule" || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", event, err, want)
		}
	}
}

func FuzzAcceptedCalendarEventHasANextRun(f *testing.F) {
	for _, text := range calendarForms {
		f.Add(text, uint16(2065))
	}
	f.Fuzz(checkNextRun)
}
