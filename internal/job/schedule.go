package job

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"

	"github.com/rollcall/rollcall/internal/lib/localzone"
)

// maxEarly is how long before its time a run may come, because the job's clock is ahead.
const maxEarly = 5 * time.Minute

const (
	// searchYears is the longest gap that a schedule can have: that of a 29 February on a given weekday.
	searchYears = 40
	// never is longer than any gap.
	never = (searchYears + 1) * 366 * 24 * time.Hour
)

const wantSchedule = "want the five time fields of a crontab, such as 30 2 * * 1-5, a word such as @daily, or a systemd calendar event, such as Mon..Fri 02:30"

// useTTL ends an error with advice that applies only to jobs.
const useTTL = "; for an interval, use ttl"

// crontab reads expressions as Vixie cron and cronie do, and also L, W and #.
var crontab = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.StepWildcard | cron.LenientSteps | cron.StrictDays | cron.DomL | cron.DomW | cron.DowNth | cron.DowLast).
	WithMaxSearchYears(searchYears)

// lastWeekday matches 5L and friL, which the library knows as 5#L and fri#L.
var lastWeekday = regexp.MustCompile(`(?i)(^|,)(\d+|[a-z]{3})L\b`)

// schedule is a cron expression or a calendar event in a time zone.
type schedule struct {
	clock *cron.SpecSchedule // takes and returns the readings of a local clock, as if they were UTC
	zone  *time.Location

	catchesUp      bool // a time that the clocks skip runs right after the change
	skipsRepeated  bool // a time that the clocks repeat runs only the first time
	avoidsRepeated bool // and is not expected then either
}

// loadZone returns the zone with a name, or nil. It also takes a POSIX rule, by which a machine describes a zone whose
// name it does not know.
func loadZone(name string) *time.Location {
	if zone, err := localzone.Load(name); err == nil {
		return zone
	}
	return localzone.FromRule(name)
}

func parseSchedule(text string, zone *time.Location) (*schedule, error) {
	fields := strings.Fields(text)
	if len(fields) == 0 || strings.Contains(text, "=") {
		return nil, errors.New(wantSchedule + "; name the time zone with tz")
	}
	if isOnCalendar(fields) {
		return parseOnCalendar(fields, zone)
	}
	fields[len(fields)-1] = lastWeekday.ReplaceAllString(fields[len(fields)-1], "$1$2#L")
	parsed, err := crontab.Parse("TZ=UTC " + strings.Join(fields, " "))
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, wantSchedule)
	}
	clock, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, errors.New(wantSchedule + useTTL)
	}
	if slices.ContainsFunc(fields, func(field string) bool { return strings.Trim(field, ",") == "" }) {
		return nil, errors.New(wantSchedule)
	}
	wild := fields[0] == "@hourly" || len(fields) > 1 && (fields[0][0] == '*' || fields[1][0] == '*')
	return &schedule{clock: clock, zone: zone, catchesUp: !wild, skipsRepeated: !wild}, nil
}

func (s *schedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// next returns the time of the first run after t. When the clocks change, it follows cron(8) or
// systemd, which the library does not. If no run comes, the result is t plus never.
func (s *schedule) next(t time.Time) time.Time {
	limit := t.Add(never)
	for period := t; period.Before(limit); { // the clocks may skip every run
		start, end := period.In(s.zone).ZoneBounds()
		offset := s.offset(period)
		if last := start.Add(-time.Second); s.skipsRepeated && !start.IsZero() {
			if repeatedUntil := last.Add(s.offset(last) - offset); t.Before(repeatedUntil) {
				t = repeatedUntil
			}
		}
		reading := s.clock.Next(t.UTC().Add(offset))
		if reading.IsZero() {
			break
		}
		run := reading.Add(-offset)
		if s.avoidsRepeated && run.Before(end) && !run.Before(end.Add(s.offset(end)-offset)) {
			run = end
		}
		if end.IsZero() || run.Before(end) {
			return run
		}
		if !end.After(period) { // ZoneBounds ends a leap year a day early
			end = period.Add(24 * time.Hour)
			if run.Before(end) {
				return run
			}
		}
		if s.catchesUp && run.Before(end.Add(s.offset(end)-offset)) {
			return end
		}
		period, t = end, end.Add(-time.Second)
	}
	return limit
}

// onTime returns the time of the coming run if t is slightly early for it, and otherwise t. Slightly
// means by at most maxEarly, and within the last quarter of the gap.
func (s *schedule) onTime(t time.Time) time.Time {
	coming := s.next(t)
	if early := coming.Sub(t); early <= maxEarly && s.next(t.Add(-3*early)).Equal(coming) {
		return coming
	}
	return t
}
