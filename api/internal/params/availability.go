package params

import (
	"cmp"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/availability"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/lib/words"
)

const (
	reportMonth  = "month"
	reportFormat = "format"
)

// OfReport are the query parameters of the availability report.
var OfReport = []string{reportMonth, jobTZ, Since, Until, Kind, Name, Everywhere, reportFormat}

// ReportRange returns the range of a report in Unix milliseconds. A part of it must lie within the kept time before now.
func (q *Query) ReportRange(now time.Time, kept time.Duration) (since, until int64) {
	zone, err := localzone.Load(q.Values.Get(jobTZ))
	if err != nil {
		q.Fail(jobTZ, "tz %s: %v", problem.Quote(q.Values.Get(jobTZ)), err)
		return 0, 0
	}

	asked := availability.Period{
		Month: q.Values.Get(reportMonth),
		Since: q.optionalTime(Since),
		Until: q.optionalTime(Until),
	}
	sinceField, untilField := Since, Until
	if asked.Month != "" {
		sinceField, untilField = reportMonth, reportMonth
	}

	from, to, err := asked.Range(zone, now)
	format := func(t time.Time) string { return words.Time(t.In(zone)) }
	oldest := now.Add(-kept)

	switch {
	case err != nil:
		q.Fail(sinceField, "%v", err)
	case from.After(now):
		q.Fail(sinceField, "the range begins in the future, at %s: choose this month or an earlier one", format(from))
	case !to.After(oldest):
		q.Fail(untilField, "the range ends at %s, and outages are kept for %d days: choose one that ends after %s",
			format(to), kept/(24*time.Hour), format(oldest))
	}
	return from.UnixMilli(), to.UnixMilli()
}

// optionalTime returns the zero time for a parameter that is not given.
func (q *Query) optionalTime(name string) time.Time {
	if q.Values.Get(name) == "" {
		return time.Time{}
	}
	return time.UnixMilli(q.Time(name, 0))
}

// ReportNames returns the names of the things that a report selects.
func (q *Query) ReportNames() []string { return q.repeated(Name, wire.MaxReportNames, IsSearch) }

// WantsCSV reports whether the format of a report is CSV.
func (q *Query) WantsCSV() bool {
	format := cmp.Or(q.Values.Get(reportFormat), "json")
	if format != "json" && format != "csv" {
		q.Fail(reportFormat, "format %s: want json or csv", problem.Quote(format))
	}
	return format == "csv"
}
