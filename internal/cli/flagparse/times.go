package flagparse

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/lib/words"
)

var errNotTime = errors.New("want a time such as '2027-01-03 02:00' (local) or '2027-01-03 02:00 UTC', or a duration such as 3h")

// timeParts matches a date, a time of day and a zone. An abbreviation after an offset is only a comment.
var timeParts = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[ T](\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?)? ?(?:(Z|UTC)|(?:UTC)?([+-]\d\d):?(\d\d)(?: [A-Za-z]+)?)?$`)

// dateLast matches a time as the dashboard shows it, such as "03:10:07 UTC+01:00 on 2026-03-01".
var dateLast = regexp.MustCompile(`^(.+) on (\S+)$`)

// Clock reads the times that a person types.
type Clock struct {
	Now  time.Time
	Zone *time.Location // of a time that names none; nil for the local zone
	Echo io.Writer      // is told how such a time was read
}

// ClockOf returns the clock of a command.
func ClockOf(cmd *cobra.Command) Clock { return Clock{Now: time.Now(), Echo: cmd.ErrOrStderr()} }

// Past parses the value of a flag: a time, or a duration before now.
func (c Clock) Past(flag, text string) (time.Time, error) {
	if ago, err := Duration(text); err == nil && ago >= 0 {
		return c.Now.Add(-ago), nil
	}
	return c.parseFlag(flag, text)
}

// Future parses the value of a flag: a time, or a duration after now.
func (c Clock) Future(flag, text string) (time.Time, error) {
	if ahead, err := Duration(text); err == nil && ahead >= 0 {
		return c.Now.Add(ahead).Truncate(time.Second), nil
	}
	return c.parseFlag(flag, text)
}

func (c Clock) parseFlag(flag, text string) (time.Time, error) {
	at, isLocal, err := c.parse(text)
	if err != nil {
		return time.Time{}, exit.Usagef("%s %q: %v", flag, text, err)
	}

	if isLocal {
		echo := words.Time(at)
		if inUTC := words.Time(at.UTC()); inUTC != echo {
			echo += ", or " + inUTC
		}
		fmt.Fprintf(c.Echo, "rollcall: %s is %s\n", flag, echo)
	}
	return at, nil
}

// parse also reports whether the text names no zone.
func (c Clock) parse(text string) (at time.Time, isLocal bool, _ error) {
	text = dateLast.ReplaceAllString(strings.Join(strings.Fields(text), " "), "$2 $1")
	parts := timeParts.FindStringSubmatch(text)
	if parts == nil {
		return at, false, errNotTime
	}

	date := parts[1]
	minute, second := parts[2], parts[3]
	utc, offset := parts[4], parts[5]+parts[6]

	at, err := time.Parse("2006-01-02 15:04:05 -0700", date+" "+cmp.Or(minute, "00:00")+cmp.Or(second, ":00")+" "+cmp.Or(offset, "+0000"))
	if err != nil || at.Unix() < 0 {
		return at, false, errNotTime
	}
	if utc != "" || offset != "" {
		return at, false, nil
	}

	zone, err := c.Location()
	if err != nil {
		return at, false, err
	}
	if minute == "" {
		return localzone.StartOfDay(at, zone), true, nil
	}
	at, err = onlyTimeOf(at, zone)
	return at, true, err
}

// Location returns the zone of a time that names none.
func (c Clock) Location() (*time.Location, error) {
	if c.Zone != nil {
		return c.Zone, nil
	}

	// Package time takes a TZ that it cannot read for UTC, and it cannot read a rule.
	name := localzone.OfProcess()
	if name == "UTC" || time.Local.String() != "UTC" {
		return time.Local, nil
	}
	if zone := localzone.FromRule(name); zone != nil {
		return zone, nil
	}
	return nil, fmt.Errorf("TZ=%s is not a time zone: correct it, or add UTC or an offset such as +01:00 to the time", name)
}

// onlyTimeOf refuses a reading that is skipped or repeated, because a guess would be off by an hour.
func onlyTimeOf(reading time.Time, zone *time.Location) (time.Time, error) {
	switch times := localzone.TimesOf(reading, zone); len(times) {
	case 0:
		return time.Time{}, fmt.Errorf("the clocks skip that time, and continue at '%s'", words.Time(localzone.ChangeBefore(reading, zone)))
	case 1:
		return times[0], nil
	default:
		return time.Time{}, fmt.Errorf("the clocks show that time twice: want '%s' or '%s'", words.Time(times[0]), words.Time(times[1]))
	}
}
