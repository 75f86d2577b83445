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
//
// A claim lasts until the next time in the likeliest zone of its own start. The job's zones have no say, since they
// come from all machines, and each would get a run of its own.
func (j *Job) claim(start *Report) error {
	t := j.timing()
	if j.Own.Schedule != "" {
		t.Schedule, t.TZ = j.Own.Schedule, cmp.Or(j.Own.TZ, t.TZ)
	}
	if t.Schedule == "" {
		return invalid("once", "the job needs a schedule, which says what counts as the same run")
	}

	zones := start.Timing.candidates()
	if len(zones) > 0 {
		t.TZ = zones[0]
	}
	s := scheduleOf(t)

	at := s.onTime(j.now.Time())
	if start.FiredAt != 0 {
		at = min(start.FiredAt+fireSlackMS, j.now+wire.Time(maxEarly.Milliseconds())).Time()
	}
	until := wire.Time(s.next(at).UnixMilli())
	firedAt := cmp.Or(start.FiredAt, j.now)

	isCovered := until == j.ClaimedUntil || t.Schedule == j.Claimed && at.Before(j.ClaimedUntil.Time())
	taken := isCovered && !j.isNextInOtherZone(t, zones, firedAt)

	// holder has the latest claim. busy may still be at work. other is the run that a refusal names.
	holder := j.newest(func(r *run) bool { return r.ID != "" && r.ID == j.ClaimedBy })
	busy := j.newest(j.blocksOnce)
	other := cmp.Or(busy, j.newest(func(r *run) bool { return r == holder || r.Result == wire.RunOK }), &run{})
	isUndone := other.Result == wire.RunFailed || other.Result == wire.RunStopped
	isRetry := until == j.ClaimedUntil && start.ID != other.ID
	repeats := start.RetryFailed && isRetry && isUndone
	if busy == nil && (!taken || repeats) {
		j.Claimed, j.ClaimedUntil, j.ClaimedBy = t.Schedule, until, start.ID
		j.ClaimedAt, j.ClaimedIn = firedAt, t.TZ
		return nil
	}
	return j.refuseClaim(start, s, other, taken)
}

// isNextInOtherZone reports whether a start shows that the scheduler of the latest claim follows a less likely zone,
// and has reached its next time there. t has the start's likeliest zone.
func (j *Job) isNextInOtherZone(t wire.Timing, zones []string, firedAt wire.Time) bool {
	if len(zones) == 0 || t.TZ != j.ClaimedIn {
		return false
	}

	start := zoneChoice{schedule: t.Schedule, began: firedAt.Time()}
	claim := zoneChoice{schedule: t.Schedule, began: j.ClaimedAt.Time(), grace: wire.DefaultJobGrace}
	mayBeByHand := !claim.isPunctual(t.TZ)

	return slices.ContainsFunc(zones[1:], func(zone string) bool {
		next := claim.in(zone).next((j.ClaimedAt + fireSlackMS).Time())
		isLater := next.Before(start.began.Add(time.Second))
		fitsClaim := mayBeByHand || claim.hasFired(zone)
		return isLater && fitsClaim && start.hasFired(zone)
	})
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
func (j *Job) refuseClaim(start *Report, s *schedule, other *run, sameTime bool) *wire.Problem {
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
		hasFailed := failed != nil && s.next(s.onTime(failed.began().Time())).Equal(j.ClaimedUntil.Time())
		p.Retry = late && sameHost || hasFailed
	case wire.RunRunning: // a skipped start is silent while the other run sends heartbeats
		isRepeated := sameTime && sameHost
		p.Retry = late && (isRepeated || j.hasMissedHeartbeat(other))
	default:
		p.Retry = other.Result != ""
	}
	return p
}
