package job

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

const (
	minTTLMS = 1000
	// earlyMS is how long before the deadline the TTL of a lease may end. The expiry has as much margin.
	earlyMS = 250
	// maxDriftMS is how far cluster time, which stands still in an outage, may fall behind a schedule before a
	// deadline is corrected.
	maxDriftMS = 60_000
	// repeatMissMS is the least time between two reports about a job that stays away. Each makes events, and
	// those of jobs that run every minute would push all others out of the history.
	repeatMissMS = 60 * 60_000
)

func (j *Job) timing() wire.Timing {
	declared, own := *cmp.Or(j.Declared, &wire.Timing{}), j.Own
	if j.Keyed && declared.Schedule == "" && declared.TTLMS == 0 && own == (wire.Timing{TTLMS: wire.DefaultPingTTL.Milliseconds()}) {
		own.GraceMS = wire.DefaultJobGrace.Milliseconds() // as at healthchecks.io, the last hour is the grace
		own.TTLMS -= own.GraceMS
	}
	return effective(declared, own)
}

// retime changes the timing, and creates the job if it does not exist.
func (j *Job) retime(declared *wire.Timing, own wire.Timing) {
	before := j.timing()
	j.Declared, j.Own = declared, own
	if t := j.timing(); !j.exists || t.Schedule != before.Schedule || t.TZ != before.TZ || t.TTLMS != before.TTLMS {
		if j.Due += wire.Time(t.TTLMS - before.TTLMS); t.TTLMS == 0 || before.TTLMS == 0 || j.Due <= j.now { // or else the last run still counts
			j.Due = j.dueAfter(j.now)
		}
		if last := j.newest((*run).hasResult); last != nil && t.Schedule != "" { // it may have been early for the coming run
			j.Due = max(j.Due, j.dueAfterEarlyRun(last.EndedAt))
		}
		j.exists, j.Misses = true, 0
		j.retimed = true
		j.forgetDueTimes()
	}
}

// scheduleOf returns nil for a job that has a TTL. The node that stored the schedule has checked it.
func scheduleOf(t wire.Timing) *schedule {
	if t.Schedule == "" {
		return nil
	}
	s, _ := parseSchedule(t.Schedule, cmp.Or(loadZone(t.TZ), time.UTC))
	return s
}

// dueAfter returns when the first run after a time is due.
func (j *Job) dueAfter(t wire.Time) wire.Time { return j.dueBy(t, (*schedule).next) }

// dueBy returns the latest time that next finds after t in any zone of the job, or else the end of a TTL from t on.
func (j *Job) dueBy(t wire.Time, next func(*schedule, time.Time) time.Time) (due wire.Time) {
	for _, s := range j.schedules() {
		due = max(due, wire.Time(next(s, t.Time()).UnixMilli()))
	}
	return cmp.Or(due, t+wire.Time(cmp.Or(j.timing().TTLMS, wire.DefaultPingTTL.Milliseconds())))
}

// dueAfterRun returns when the next run is due, after one at a time. A run that is expected at that
// time is not taken for an early one.
func (j *Job) dueAfterRun(t wire.Time) wire.Time {
	if j.Due <= t && t <= j.Due+j.grace() {
		return j.dueAfter(t)
	}
	return j.dueAfterEarlyRun(t)
}

func (j *Job) dueAfterEarlyRun(t wire.Time) wire.Time {
	return j.dueBy(t, func(s *schedule, t time.Time) time.Time { return s.next(s.onTime(t)) })
}

func (j *Job) grace() wire.Time { return wire.Time(j.timing().GraceMS) }

// runLimit returns how long a run may take. With 0 it must end within the TTL.
func (j *Job) runLimit() wire.Time { return cmp.Or(wire.Time(j.timing().MaxDurationMS), j.grace()) }

func (j *Job) hangsAt(r *run) wire.Time {
	at := r.StartedAt + cmp.Or(j.runLimit(), wire.Time(j.timing().TTLMS))
	switch {
	case j.mayRunUntilLate(r):
		return max(at, cmp.Or(r.DueBefore, j.Due)+j.grace())
	case j.runLimit() > 0 || !r.isRunning():
		return at
	case r.heardAt != 0: // the successes of other runs move Due
		return min(at, j.Due)
	}
	return j.Due
}

// mayRunUntilLate reports whether a run is hung no sooner than the job would be late without it.
func (j *Job) mayRunUntilLate(r *run) bool {
	isLimitedByGrace := j.grace() > 0 && j.timing().MaxDurationMS == 0
	return r.Untimed && !r.hasEnded() && isLimitedByGrace
}

// markHung records that a run has taken too long.
func (j *Job) markHung(r *run, at wire.Time) {
	r.Result, r.EndedAt, r.Standing = wire.RunHung, at, reported
	took := at - r.StartedAt
	if j.runLimit() > 0 {
		took = j.hangsAt(r) - r.StartedAt
	}
	r.Reason = fmt.Sprintf("started at %s%s, and has not finished after %s", j.format(r.StartedAt), r.onHost(), words.Milliseconds(int64(took)))
}

// deadline returns from when on the job is late or hung. While it runs, it misses no run.
func (j *Job) deadline() wire.Time {
	switch running := j.oldestRunning(); {
	case j.IsPaused():
		return 0
	case running != nil:
		return max(j.hangsAt(running), running.GraceEnd)
	case j.Misses > j.declaration.Tolerate:
		return max(j.Due+j.grace(), j.MissedAt+repeatMissMS)
	}
	return j.Due + j.grace()
}

// arm turns the deadline into cluster time, and makes the lease agree with the record. capMS is its longest TTL.
func (j *Job) arm(capMS int64) {
	deadline, l := j.deadline(), j.labels()
	expires := j.clusterMS + int64(deadline-j.now)
	behind := j.timing().Schedule != "" && j.Due > j.now && deadline > j.now && j.Expires > expires+maxDriftMS
	moved := deadline != j.Deadline || behind
	if moved {
		j.Deadline, j.Expires, j.TTL = deadline, expires, asTTL(expires-j.clusterMS)
	}
	relabeled := l.Service != j.leaseLabels.Service || !slices.Equal(l.Tags, j.leaseLabels.Tags)
	if j.Leased && j.ping == nil && (moved || relabeled || j.renewAt(capMS) <= j.clusterMS) {
		j.ping = j.newPing()
	}
	if j.ping != nil {
		j.ping.Service, j.ping.Tags = &l.Service, &l.Tags
		j.labelHost()
		if j.Leased = !j.ping.Failed && !j.leaves; j.Leased {
			j.ping.TTL = asTTL(min(j.Expires-j.clusterMS, capMS))
		}
	}
}

// leaseCap returns the longest TTL of a lease, which must outlast a few sweeps.
func leaseCap(maxTTL time.Duration) int64 {
	return max(cmp.Or(maxTTL, wire.MaxPingTTL).Milliseconds(), 4*sweepEveryMS)
}

// renewAt returns the cluster time at which the lease must be renewed, because it would end before the deadline.
func (j *Job) renewAt(capMS int64) int64 {
	if !j.Leased || j.leaseEnds+earlyMS >= j.Expires {
		return math.MaxInt64
	}
	return j.leaseEnds - capMS/2
}

func asTTL(ms int64) uint32 { return uint32(min(max(ms, minTTLMS), math.MaxUint32)) }

// giveUp records that the deadline passed at a time, and returns the run that is hung or missed, or has awaited its retry.
func (j *Job) giveUp(at wire.Time) (found *run) {
	passed := max(at, j.Deadline) // cluster time has decided, whatever the wall clock says
	found = j.failedAttempt()
	for _, r := range j.Runs {
		if r.isRunning() && j.hangsAt(r) <= passed {
			j.markHung(r, at)
			found = r
		}
	}
	if found == nil {
		if len(j.Runs) == 0 || j.Runs[0].Result != wire.RunMissed || j.isBeforeRestore(j.Runs[0].EndedAt) {
			j.add(wire.Run{Result: wire.RunMissed, StartedAt: j.Due})
		}
		j.countMisses(at)
		j.Misses, j.MissedAt, found = j.Misses+1, at, j.Runs[0]
		found.EndedAt, found.Reason = at, "missed the run that was due at "+j.format(j.Due)
	}
	j.count(found)
	switch next := j.dueAfter(at - j.grace()); {
	case found.Result == wire.RunHung && j.runLimit() > 0 && j.Due > at:
	case found.Result == wire.RunHung:
		j.Due = j.dueAfter(at)
	case next == j.Due:
		j.Due = j.dueAfter(next)
	default:
		j.Due = next
	}
	return found
}

// isDisplaced reports whether the job is overdue, and has no lease to show it because a registration has its id.
func (j *Job) isDisplaced() bool {
	return j.recorded && j.foreign && !j.IsPaused() && j.deadline() == j.Deadline && j.Expires <= j.clusterMS
}

// format returns a time as the job's own clock shows it.
func (j *Job) format(t wire.Time) string { return FormatTime(t, j.timing().TZ) }

// FormatTime returns a time in the zone of a job, as the reasons and warnings of that job have it.
func FormatTime(t wire.Time, tz string) string {
	return words.Time(t.Time().In(cmp.Or(loadZone(tz), time.UTC)))
}
