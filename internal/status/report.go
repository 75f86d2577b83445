package status

import (
	"cmp"
	"errors"
	"math"
	"runtime"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// percentSteps is how many values a percentage can have between two whole ones.
const percentSteps = 1000

// ErrTooManyThings says that a report would have more than wire.MaxReportThings.
var ErrTooManyThings = errors.New("the report has too many things")

// ReportQuery selects the things and the range of a report.
type ReportQuery struct {
	NS     string // "" for all namespaces that Caller covers
	Caller Caller
	Kinds  []string // some of thing.Reported; none for all
	Names  []string // none for all

	Since, Until int64 // Unix milliseconds; Until may be in the future
}

// Report returns the availability of the things that existed in a range. Its work grows with the things and the
// incidents, and not with their product.
func (s *Snapshot) Report(q *ReportQuery) (*wire.AvailabilityReport, error) {
	since := q.Since
	until := max(since, min(q.Until, int64(s.now)))
	report := &wire.AvailabilityReport{Since: wire.Time(since), Until: wire.Time(until), Things: []wire.ThingAvailability{}}

	for i, c := range s.candidatesFor(q) {
		if i%stepSize == stepSize-1 {
			runtime.Gosched() // renewals go first
		}

		row, existed := s.reportOn(c, since, until)
		if !existed {
			continue
		}
		if len(report.Things) == wire.MaxReportThings {
			return nil, ErrTooManyThings
		}

		if c.kind == thing.Job {
			row.Runs = s.runsOf(c, report.Since, wire.Time(q.Until))
		}
		report.Things = append(report.Things, row)
	}

	slices.SortFunc(report.Things, compareAvailability)
	return report, nil
}

// reportOn returns the row of a thing, or false if it did not exist in the range.
func (s *Snapshot) reportOn(c *candidate, since, until int64) (row wire.ThingAvailability, existed bool) {
	kept := min(until, max(since, int64(s.now)-incident.HistoryMS))
	a := s.accountOf(c.ns, c.key, kept, until, c.incidents)

	first := a.countsFrom(c.ownDate)
	if first == incident.Ongoing { // a job that has yet to run may have no date
		first = min(c.lastSeen, int64(s.now))
	}

	hadBegun := first < until || until == int64(s.now) // a thing may be as new as the snapshot
	if !hadBegun || c.lastSeen < max(since, 1) || c.isRetiredThroughout(since, until) {
		return row, false
	}

	from := min(until, max(kept, first))
	row = wire.ThingAvailability{
		NS:         c.ns,
		Kind:       c.kind,
		Name:       c.name,
		Watched:    c.watched,
		DownMS:     a.downIn(from, until),
		SilencedMS: a.silencedIn(from, until),
		UnknownMS:  spans.Length(a.unknown, from, until) + from - since,
		ExcusedMS:  spans.Length(a.excused, from, until),
		ObservedMS: a.observedIn(from, until),
	}
	row.Percent = percentOf(row.DownMS, row.ObservedMS)

	for _, ms := range a.lengthsIn(from, until) {
		row.Outages++
		row.LongestMS = max(row.LongestMS, ms)
	}
	return row, true
}

// runsOf returns the runs of a job, or nil if no day of the range is known.
func (s *Snapshot) runsOf(c *candidate, since, until wire.Time) *wire.RunCounts {
	counts := job.CountRuns(s.view, c.ns, c.name, since, until)
	if counts.KnownSince == 0 {
		return nil
	}

	runs := &wire.RunCounts{Good: int(counts.Good), Bad: int(counts.Bad)}
	if counts.KnownSince > since {
		runs.KnownSince = counts.KnownSince
	}
	return runs
}

// percentOf rounds down, so that only a thing without an outage has 100 %. It returns nil if no time counts.
func percentOf(downMS, observedMS int64) *float64 {
	if observedMS == 0 {
		return nil
	}

	steps := (observedMS - downMS) * 100 * percentSteps / observedMS
	return new(float64(steps) / percentSteps)
}

// compareAvailability puts the worst first, and the things without a percentage last.
func compareAvailability(a, b wire.ThingAvailability) int {
	percent := func(t *wire.ThingAvailability) float64 {
		if t.Percent == nil {
			return math.MaxFloat64
		}
		return *t.Percent
	}
	badRuns := func(t *wire.ThingAvailability) int {
		if t.Runs == nil {
			return 0
		}
		return t.Runs.Bad
	}

	worse := cmp.Or(
		cmp.Compare(percent(&a), percent(&b)),
		cmp.Compare(b.DownMS, a.DownMS),
		cmp.Compare(badRuns(&b), badRuns(&a)),
	)
	switch {
	case worse != 0:
		return worse
	case a.Kind != b.Kind:
		return slices.Index(thing.Reported, a.Kind) - slices.Index(thing.Reported, b.Kind)
	case a.NS != b.NS:
		return cmp.Compare(a.NS, b.NS)
	}
	return cmp.Compare(a.Name, b.Name)
}
