package job

import (
	"cmp"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// A run that was asked to stop has neither failed nor done its work. So a TTL runs on from the last result. A schedule
// excuses one time, which is a warning unless the run is repeated. If the next time is stopped too, it counts as missed.

// freedReason marks a run that somebody else has reported as stopped.
const freedReason = "an operator has freed it"

// stop records that a run was asked to stop. A report without an id is about a run that has fallen silent.
func (j *Job) stop(r *Report, run *run) error {
	switch {
	case r.ID == "" && !j.canBeFreed(run):
		return j.refuseFreeing()
	case run == nil: // its start was lost
		run = j.begin(r)
	case run.hasEnded():
		return nil
	case r.ID != "" && j.isHungBySilence(run):
		j.revive(run)
	}

	run.addOutput(r.Output)
	run.heardAt = 0
	if run.Result == wire.RunHung {
		j.stopHung(run)
		return nil
	}

	run.Result, run.Reason = wire.RunStopped, ""
	run.EndedAt, run.DurationMS = j.now, r.DurationMS
	if r.ID != run.ID {
		run.Reason = freedReason
	}
	if !j.IsPaused() {
		j.moveDueAfterStop(run)
	}
	return nil
}

// canBeFreed reports whether the job still waits for a run, which may be nil.
func (j *Job) canBeFreed(r *run) bool {
	return r != nil && (r.Result != wire.RunHung || j.isHungBySilence(r))
}

// refuseFreeing returns the problem for a stop without an id that finds no silent run.
func (j *Job) refuseFreeing() error {
	if j.oldestRunning() != nil {
		return invalid("stopped", j.who.ID+" has no unfinished run that is silent: a killed run falls silent within a minute")
	}

	detail := "nothing is blocked, since " + j.who.ID + " waits for no run"
	if j.inTrouble() {
		detail += fmt.Sprintf("; it is %s until a run succeeds", j.State)
	}
	return invalid("stopped", detail)
}

// stopHung notes that a hung run is gone. It stays hung until a success clears it.
func (j *Job) stopHung(r *run) {
	r.StateBefore = ""
	if r.Overtaken {
		j.clearOvertaken(r)
	}
}

// dueOfRun returns when a run was due that starts at a time. Due does not say that if the run itself has brought the
// schedule, as the first run of a job does.
func (j *Job) dueOfRun(start wire.Time) wire.Time {
	if !j.retimed {
		return j.Due
	}

	due := j.punctualFor(start)
	last := j.newest((*run).hasResult)
	if last != nil && j.dueAfterEarlyRun(last.EndedAt) > due { // that time has had its run
		return j.Due
	}
	return cmp.Or(due, j.Due)
}

// punctualFor returns a time of the schedule for which a start is punctual, or 0. It prefers one in the last minute,
// which counts even with a shorter grace.
func (j *Job) punctualFor(start wire.Time) wire.Time {
	for _, delay := range []time.Duration{time.Minute, time.Duration(j.grace()) * time.Millisecond} {
		for _, s := range j.schedules() {
			due := s.next(start.Time().Add(-delay))
			if !due.After(s.onTime(start.Time())) {
				return wire.Time(due.UnixMilli())
			}
		}
	}
	return 0
}

// moveDueAfterStop takes back what the start of a stopped run has done to the due time.
func (j *Job) moveDueAfterStop(stopped *run) {
	if j.newest(func(r *run) bool { return r.hasResult() && r.EndedAt > stopped.StartedAt }) != nil {
		return // that result has set the due time
	}

	due := stopped.DueBefore
	isScheduled := j.timing().Schedule != ""
	wasDue := due != 0 && due < j.dueAfterEarlyRun(stopped.StartedAt)

	switch {
	case !isScheduled && wasDue:
		j.Due = due
	case !isScheduled:
	case wasDue && j.ExcusedDue != 0 && due > j.ExcusedDue:
		j.Due = due
	case wasDue:
		j.ExcusedDue = due
		fallthrough
	default: // no run was due while this one was in progress
		j.Due = max(j.Due, j.dueAfter(j.now))
	}
}

// forgetDueTimes drops the earlier due times that a stop could bring back. Call it when they have lost their meaning.
func (r *record) forgetDueTimes() {
	r.ExcusedDue = 0
	for _, run := range r.Runs {
		run.DueBefore = 0
	}
}
