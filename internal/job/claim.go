package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// fireSlackMS is how far a job's clock may be behind its scheduler's, which can be on another machine.
const fireSlackMS = 10_000

// claim takes the run that cron has fired, unless another machine has it or may still be at work. It prefers
// the job's own schedule, so that a declaration cannot stop runs.
func (j *Job) claim(start *Report) error {
	t, schedules := j.timing(), j.schedules()
	if j.Own.Schedule != "" {
		t.Schedule, t.TZ = j.Own.Schedule, cmp.Or(j.Own.TZ, t.TZ)
		schedules = schedulesOf(t, j.OtherZones)
	}
	if schedules == nil {
		return invalid("once", "the job needs a schedule, which says what counts as the same run")
	}

	at := schedules[0].onTime(j.now.Time())
	if start.FiredAt != 0 {
		at = min(start.FiredAt+fireSlackMS, j.now+wire.Time(maxEarly.Milliseconds())).Time()
	}
	until := j.claimEnd(schedules, at)
	taken := until == j.ClaimedUntil || t.Schedule == j.Claimed && at.Before(j.ClaimedUntil.Time())
	// holder has the latest claim. busy may still be at work. other is the run that a refusal names.
	holder := j.newest(func(r *run) bool { return r.ID != "" && r.ID == j.ClaimedBy })
	busy := j.newest(j.blocksOnce)
	other := cmp.Or(busy, j.newest(func(r *run) bool { return r == holder || r.Result == wire.RunOK }), &run{})
	isUndone := other.Result == wire.RunFailed || other.Result == wire.RunStopped
	isRetry := until == j.ClaimedUntil && start.ID != other.ID
	repeats := start.RetryFailed && isRetry && isUndone
	if busy == nil && (!taken || repeats) {
		j.Claimed, j.ClaimedUntil, j.ClaimedBy = t.Schedule, until, start.ID
		return nil
	}
	return j.refuseClaim(start, other, taken)
}

// claimEnd returns the next time of the schedule after a start. Of several zones it takes the earliest time, so that
// no claim takes a later run, unless one of them makes the start a repetition of the latest claim.
func (j *Job) claimEnd(schedules []*schedule, at time.Time) wire.Time {
	var ends []wire.Time
	for _, s := range schedules {
		ends = append(ends, wire.Time(s.next(at).UnixMilli()))
	}

	if slices.Contains(ends, j.ClaimedUntil) {
		return j.ClaimedUntil
	}
	return slices.Min(ends)
}

// blocksOnce reports whether a run may still be at work, so that no run with Once starts.
func (j *Job) blocksOnce(r *run) bool {
	holdsClaim := r.ID != "" && r.ID == j.ClaimedBy
	isGivenUp := r.Result == wire.RunUnknown || j.isHungBySilence(r)
	mayLive := r.isRunning() || holdsClaim && isGivenUp
	return mayLive && j.hangsAt(r) > j.now
}

// refuseClaim returns the problem for a start that another run keeps from running. sameTime says that both are
// for the same time of the schedule.
func (j *Job) refuseClaim(start *Report, other *run, sameTime bool) *wire.Problem {
	p := wire.NewProblem(wire.CodeIDTaken, j.who.ID+" was already started")
	if other.StartedAt != 0 {
		p.Detail += " at " + j.format(other.StartedAt) + other.onHost()
	}

	firedAt := cmp.Or(start.FiredAt, j.now)
	if start.FiredAt != 0 && firedAt < other.StartedAt { // a machine that fired earlier has lost a race, and is no retry
		return p
	}
	p.Result = other.Result
	sameHost := start.Host != "" && start.Host == other.Host
	if sameHost {
		p.RunID = other.ID
	}

	late := firedAt > other.StartedAt+fireSlackMS
	switch other.Result {
	case wire.RunOK: // a machine that is merely slow has nothing to report
		failed := j.newest((*run).hasFailedOrHung)
		p.Retry = late && sameHost || failed != nil && j.dueAfterEarlyRun(failed.began()) == j.ClaimedUntil
	case wire.RunRunning: // a skipped start is silent while the other run sends heartbeats
		isRepeated := sameTime && sameHost
		p.Retry = late && (isRepeated || j.hasMissedHeartbeat(other))
	default:
		p.Retry = other.Result != ""
	}
	return p
}
