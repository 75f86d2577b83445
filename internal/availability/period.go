// Package availability has the parts of the availability report that the route and the command share: its range and
// its CSV. Package status computes the report.
package availability

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// The months that have a word instead of a date.
const (
	ThisMonth = "this"
	LastMonth = "last"
)

const monthLayout = "2006-01"

// The years whose months have edges that RFC 3339 can express in any zone.
const (
	firstYear = 1971
	lastYear  = 9998
)

// Period is the range of a report as a user gives it. Its zero value is this month.
type Period struct {
	Month string // such as 2026-12, ThisMonth or LastMonth

	Since time.Time // by default the start of the month in which the range ends
	Until time.Time // by default the present
}

// Range returns the first moment of the period, and the first moment after it. Months begin at midnight in the zone.
func (p Period) Range(zone *time.Location, now time.Time) (since, until time.Time, err error) {
	if p.Since.IsZero() && p.Until.IsZero() {
		return month(cmp.Or(p.Month, ThisMonth), zone, now)
	}
	if p.Month != "" {
		return since, until, errors.New("a month has its own range: give either month, or since and until")
	}

	since, until = p.Since, p.Until
	switch {
	case until.IsZero():
		until = now
	case since.IsZero():
		since, _, err = month(ThisMonth, zone, until.Add(-time.Millisecond))
	case !since.Before(until):
		err = fmt.Errorf("since is %s, and until is %s: since must be the earlier one", words.Time(since.In(zone)), words.Time(until.In(zone)))
	}
	return since, until, err
}

func month(text string, zone *time.Location, now time.Time) (since, until time.Time, err error) {
	year, number, _ := now.In(zone).Date()
	first := time.Date(year, number, 1, 0, 0, 0, 0, time.UTC)

	switch text {
	case ThisMonth:
	case LastMonth:
		first = first.AddDate(0, -1, 0)
	default:
		first, err = time.Parse(monthLayout, text)
		if err != nil || first.Year() < firstYear || first.Year() > lastYear {
			return since, until, fmt.Errorf("month %.20q: want one such as 2026-12, %s or %s", text, ThisMonth, LastMonth)
		}
	}
	return localzone.StartOfDay(first, zone), localzone.StartOfDay(first.AddDate(0, 1, 0), zone), nil
}
