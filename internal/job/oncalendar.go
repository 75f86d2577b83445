package job

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	cron "github.com/netresearch/go-cron"

	"github.com/rollcall/rollcall/internal/lib/localzone"
)

// shorthands has the words that stand for a whole calendar event in systemd.time(7).
var shorthands = map[string]string{
	"minutely": "*:*", "hourly": "*:0", "daily": "0:0", "weekly": "mon", "monthly": "*-1",
	"quarterly": "1/3-1", "semiannually": "1,7-1", "yearly": "1-1", "annually": "1-1",
}

var (
	weekdays = []string{"monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"}
	// calendarEvent matches "WEEKDAYS YEAR-MONTH-DAY HOUR:MINUTE:SECOND " with a space after each part that is there.
	calendarEvent = regexp.MustCompile(`^(?:([a-z]\S*) )?(?:(?:([^ :~-]+)-)?([^ :~-]+)([~-])([^ :]+) )?(?:([^ :]+):([^ :]+)(?::(\S+))? )?$`)
	// oneWeek matches the days of the month that cron can combine with a weekday, by # or L.
	oneWeek = regexp.MustCompile(`^(|.\*|-0?1\.\.0?7|-0?8\.\.14|-15\.\.21|-22\.\.28|-29\.\.31|~0?7/1|~0?1\.\.0?7)$`)
	// calendarRange matches FIRST..LAST/STEP.
	calendarRange = regexp.MustCompile(`^(\d{1,4})(?:\.\.(\d{1,4}))?(?:/0*([1-9]\d?))?$`)
)

// isOnCalendar tells the value of a systemd timer's OnCalendar, which has at most four words, from a cron expression.
func isOnCalendar(fields []string) bool {
	return len(fields) > 0 && len(fields) < 5 && fields[0][0] != '@'
}

// ZoneOf returns the time zone at the end of a schedule, or "". It takes precedence over the job's tz.
func ZoneOf(schedule string) string {
	fields := strings.Fields(schedule)
	if !isOnCalendar(fields) || len(fields) == 1 {
		return ""
	}
	switch last := fields[len(fields)-1]; {
	case strings.EqualFold(last, "UTC"):
		return "UTC"
	case unicode.IsLetter(rune(last[0])):
		return last
	}
	return ""
}

func parseOnCalendar(fields []string, zone *time.Location) (_ *schedule, err error) {
	name := ZoneOf(strings.Join(fields, " "))
	if name != "" {
		fields = fields[:len(fields)-1]
	}
	text := strings.ToLower(strings.Join(fields, " "))
	m := calendarEvent.FindStringSubmatch(cmp.Or(shorthands[text], text) + " ")
	if m == nil {
		return nil, errors.New(wantSchedule)
	}
	days, year, month, fromEnd, day, hour, minute, second := m[1], m[2], m[3], m[4] == "~", m[5], m[6], m[7], m[8]
	refuse := func(part, text, want string) {
		err = cmp.Or(err, fmt.Errorf("the %s %q: want %s", part, text, want))
	}
	read := func(part, text string, low, high int, downward bool) uint64 {
		set := calendarValues(text, low, high, downward)
		if set == 0 {
			refuse(part, text, fmt.Sprintf("*, or numbers from %d to %d as in 1,2 or 1..5 or 1/2", low, high))
		}
		return set
	}
	clock := &cron.SpecSchedule{Second: 1, Dow: calendarWeekdays(cmp.Or(days, "mon..sun")), Location: time.UTC, MaxSearchYears: searchYears}
	if clock.Dow == 0 {
		refuse("weekday", fields[0], "days such as Mon..Fri or Sat,Sun; or else "+strings.TrimPrefix(wantSchedule, "want "))
	}
	if year != "" && year != "*" {
		refuse("year", year, "*, because a schedule repeats every year")
	}
	if strings.Trim(second, "0.") != "" {
		refuse("second", second, "00, because a schedule has whole minutes")
	}
	clock.Month = read("month", cmp.Or(month, "*"), 1, 12, false)
	if fromEnd && day != "*" {
		for set := read("day from the end", day, 1, 28, true); set != 0; set &= set - 1 {
			clock.DomConstraints = append(clock.DomConstraints, cron.DomConstraint{Type: cron.DomLastOffset, N: bits.TrailingZeros64(set) - 1})
		}
	} else {
		clock.Dom = read("day", cmp.Or(day, "*"), 1, 31, false)
	}
	if clock.Dow != 0 && bits.OnesCount64(clock.Dow) < 7 && !oneWeek.MatchString(m[4]+day) {
		refuse("day", day, "* beside a weekday, or one week of the month as in Mon *-*-1..7 or Fri *-*~07/1")
	}
	clock.Hour, clock.Minute = read("hour", cmp.Or(hour, "0"), 0, 23, false), read("minute", cmp.Or(minute, "0"), 0, 59, false)
	if name != "" {
		if zone, _ = localzone.Load(name); zone == nil {
			refuse("time zone", name, "a name such as Europe/Berlin or UTC")
		}
	}
	if err != nil {
		return nil, err
	}
	// With ~ and several times a day, systemd 252 may pick either pass of an hour that the clocks repeat.
	unsure := fromEnd && bits.OnesCount64(clock.Hour)*bits.OnesCount64(clock.Minute) > 1
	return &schedule{clock: clock, zone: zone, skipsRepeated: true, avoidsRepeated: unsure}, nil
}

// calendarValues returns the numbers of a list as bits, or 0 if it is invalid. If downward is set, a
// repetition without an end runs to low instead of high.
func calendarValues(list string, low, high int, downward bool) (set uint64) {
	if list == "*" {
		return 1<<(high+1) - 1<<low
	}
	for item := range strings.SplitSeq(list, ",") {
		m := calendarRange.FindStringSubmatch(item)
		if m == nil {
			return 0
		}
		first, _ := strconv.Atoi(m[1])
		last, _ := strconv.Atoi(cmp.Or(m[2], m[1]))
		step, _ := strconv.Atoi(cmp.Or(m[3], "1"))
		switch endless := m[2] == "" && m[3] != ""; {
		case first < low || last < first || last > high:
			return 0
		case endless && downward:
			first -= (first - low) / step * step
		case endless:
			last = high
		}
		for n := first; n <= last; n += step {
			set |= 1 << n
		}
	}
	return set
}

// calendarWeekdays returns the days of a list as bits by time.Weekday, or 0 if it is invalid.
func calendarWeekdays(list string) (set uint64) {
	index := func(name string) int {
		return slices.IndexFunc(weekdays, func(day string) bool { return name == day || name == day[:3] })
	}
	for item := range strings.SplitSeq(strings.TrimSuffix(list, ","), ",") {
		from, to, isRange := strings.Cut(strings.Replace(item, "..", "-", 1), "-")
		if !isRange {
			to = from
		}
		first, last := index(from), index(to)
		if first < 0 || last < first {
			return 0
		}
		for n := first; n <= last; n++ {
			set |= 1 << ((n + 1) % 7)
		}
	}
	return set
}
