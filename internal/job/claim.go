package job

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
)

// fireSlackMS is how far a job's clock may be behind its scheduler's, which can be on another machine.
const fireSlackMS = 10_000

// claim takes the run that cron fired at a time, or with 0 the current run, unless another machine has it
// or may still be at work. With retry, it takes a run again that has reported a failure. It prefers the job's
// own schedule, so that a declaration cannot stop runs.
func (j *Job) claim(firedAt wire.Time, retry bool) error {
	t := j.timing()
	if j.Own.Schedule != "" {
		t.Schedule, t.TZ = j.Own.Schedule, cmp.Or(j.Own.TZ, t.TZ)
	}
	s := scheduleOf(t)
	if s == nil {
		return invalid("once", "the job needs a schedule, which says what counts as the same run")
	}
	at := s.onTime(j.now.Time())
	if firedAt != 0 {
		at = min(firedAt+fireSlackMS, j.now+wire.Time(maxEarly.Milliseconds())).Time()
	}
	until := wire.Time(s.next(at).UnixMilli())
	taken := until == j.ClaimedUntil || t.Schedule == j.Claimed && at.Before(j.ClaimedUntil.Time())
	last := cmp.Or(j.newest(func(r *run) bool { return r.hasEnded() || r.Result == wire.RunHung }), &run{})
	if retry && until == j.ClaimedUntil && last.Result == wire.RunFailed && last.ID != "" {
		taken = false
	}
	busy := j.newest(func(r *run) bool { return r.isRunning() && j.hangsAt(r) > j.now })
	if !taken && busy == nil && !j.isSilent(last) {
		j.Claimed, j.ClaimedUntil = t.Schedule, until
		return nil
	}
	p, other := wire.NewProblem(wire.CodeIDTaken, j.who.ID+" was already started"), cmp.Or(busy, last)
	if firedAt == 0 || firedAt >= other.StartedAt { // or else it has lost a race, and is no retry
		p.Result = other.Result
	}
	if other.StartedAt != 0 {
		p.Detail += " at " + j.format(other.StartedAt) + other.onHost()
	}
	return p
}
