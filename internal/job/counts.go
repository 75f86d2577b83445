package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// Each run counts once, by its latest result, on the UTC day of that result. The command that stores a job's runs also
// carries the difference that they make to the counts. It is conditional on the record, so nothing counts twice.
//
// A job without a record has no runs to compare. Each of its pings is a run, and the registry counts its expiry.

// maxPrunedCounts limits the records that one command deletes.
const maxPrunedCounts = 1000

// tally has changes of the daily counts, oldest first.
type tally []tables.DayRuns

func (t *tally) add(at wire.Time, good, bad int64) {
	day := int64(at) / tables.DayMS
	i, found := slices.BinarySearchFunc(*t, day, func(d tables.DayRuns, day int64) int { return cmp.Compare(d.Day, day) })
	if !found {
		*t = slices.Insert(*t, i, tables.DayRuns{Day: day})
	}

	d := &(*t)[i]
	d.Good += good
	d.Bad += bad
	if d.Good == 0 && d.Bad == 0 {
		*t = slices.Delete(*t, i, i+1)
	}
}

// addRuns counts each run n times. Missed runs share one entry, so countMisses counts those.
func (t *tally) addRuns(runs []*run, n int64) {
	for _, r := range runs {
		switch {
		case r.Result == wire.RunOK:
			t.add(r.EndedAt, n, 0)
		case r.hasFailedOrHung() && r.Reason != evictedReason:
			t.add(r.EndedAt, 0, n)
		}
	}
}

// markCounted notes that the stored counts have all that the job has done so far.
func (j *Job) markCounted() {
	j.uncounted = nil
	j.uncounted.addRuns(j.Runs, -1)
}

// countPlainPing counts the ping of a job without a record.
func (j *Job) countPlainPing(ping *registry.Ping) {
	if ping.Failed {
		j.uncounted.add(j.now, 0, 1)
	} else {
		j.uncounted.add(j.now, 1, 0)
	}
}

// countSkippedMisses counts the runs from Due on that were overdue at a time. A job that stays away is reported only
// once in repeatMissMS, so these have had no report of their own. It counts no further than the next report
// would, because the cluster itself may have been away.
func (j *Job) countSkippedMisses(at wire.Time) (found bool) {
	if j.Misses <= j.declaration.Tolerate || j.IsPaused() {
		return false
	}

	last := min(at, j.deadline()) - j.grace()
	for due := j.Due; due <= last; due = j.dueAfter(due) {
		j.uncounted.add(at, 0, 1)
		found = true
	}
	return found
}

// countMisses counts the runs that one report of a late job stands for.
func (j *Job) countMisses(at wire.Time) {
	if !j.countSkippedMisses(at) {
		j.uncounted.add(at, 0, 1)
	}
}

// changedCounts returns what the command of the job changes in its counts. Call it once, before runs are trimmed.
func (j *Job) changedCounts() []tables.DayRuns {
	if !j.countsRuns {
		return nil
	}

	j.uncounted.addRuns(j.Runs, 1)
	if len(j.uncounted) == 0 {
		return nil
	}
	return j.uncounted
}

// RunCounts has the good and the bad runs of a job in a range.
type RunCounts struct {
	Good, Bad int64
	// KnownSince is the time of the first stored count, or 0 if no day of the range is known. Earlier runs are unknown.
	KnownSince wire.Time
}

// CountRuns adds up the UTC days that count for a range. It also works for a job that was retired.
func CountRuns(view ledger.View, ns, id string, since, until wire.Time) RunCounts {
	var history tables.RunHistory
	var now int64
	view(func(r *registry.Replica, mono time.Duration) {
		history = r.Tables().RunsOf(ns, id)
		now = r.WallNow(mono)
	})
	if history.Since == 0 {
		return RunCounts{}
	}

	oldest := oldestCountedDay(now)
	r := dayRange{since: int64(since), until: int64(until), countedSince: history.Since, now: now}
	if !r.hasDayFrom(max(oldest, history.Since/tables.DayMS)) {
		return RunCounts{} // "no run" would be wrong for a range of a few hours
	}

	counts := RunCounts{KnownSince: wire.Time(max(history.Since, oldest*tables.DayMS))}
	for _, d := range history.Days {
		if d.Day >= oldest && r.has(d.Day) {
			counts.Good += d.Good
			counts.Bad += d.Bad
		}
	}
	return counts
}

const (
	// presentMS is how long before the present a range may end and still reach it. Its caller has read the clock earlier.
	presentMS = 5000

	// shortestDayMS is the length of the day on which daylight saving time begins.
	shortestDayMS = 23 * 60 * 60_000
)

// dayRange chooses the days of a job's counts for a range.
type dayRange struct {
	since, until      int64
	countedSince, now int64
}

// has reports whether the range includes all counted time of a day. For a range of a day or more, the day's noon suffices.
func (r dayRange) has(day int64) bool {
	start := day * tables.DayMS
	first := max(start, r.countedSince)
	last := min(start+tables.DayMS, r.now-presentMS)
	if r.since <= first && r.until > first && r.until >= last {
		return true
	}

	noon := start + tables.DayMS/2
	isLong := r.until-r.since >= shortestDayMS
	return isLong && r.since <= noon && noon < r.until
}

// hasDayFrom reports whether any day from the first one up to today counts.
func (r dayRange) hasDayFrom(first int64) bool {
	for day := max(first, r.since/tables.DayMS); day <= r.now/tables.DayMS; day++ {
		if r.has(day) {
			return true
		}
	}
	return false
}

func oldestCountedDay(now int64) int64 { return (now - incident.HistoryMS) / tables.DayMS }

// PruneCounts returns the command that deletes the counts of jobs without a run in the history, or nil.
func PruneCounts(view ledger.View) *registry.WriteIncidents {
	var records []tables.Record
	var oldest int64
	view(func(r *registry.Replica, mono time.Duration) {
		records = r.Tables().List(tables.RunCounts)
		oldest = oldestCountedDay(r.WallNow(mono))
	})

	c := new(registry.WriteIncidents)
	for _, r := range records {
		days := tables.DecodeRunHistory(r.Value).Days
		isOld := len(days) == 0 || days[0].Day < oldest
		if isOld && len(c.Records) < maxPrunedCounts {
			c.If = append(c.If, r) // unless the job has just run again
			c.Records = append(c.Records, tables.Record{Key: r.Key})
		}
	}

	if len(c.Records) == 0 {
		return nil
	}
	return c
}
