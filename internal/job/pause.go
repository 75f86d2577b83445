package job

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// A pause hides a job's trouble, and does not end it. Results count as at any other time, but no run is due:
//
//	02:00  a fails      the job is failed
//	02:30  a pause      its incident ends, and a still stands
//	03:00  no run       that is no missed run
//	03:30  the resume   a is reported again, unless a later run has succeeded

// IsPaused reports whether nobody waits for the job's runs.
func (j *Job) IsPaused() bool { return j.State == wire.JobPaused }

// Pause stops watching the job until Resume.
func (j *Job) Pause() {
	j.leave()
	j.recorded = true
	j.State = wire.JobPaused
}

// Resume waits for the next run of a paused job, and reports a bad run that still stands.
func (j *Job) Resume() {
	if !j.IsPaused() {
		return
	}

	j.State = wire.JobWaiting
	j.Misses = 0
	j.Due = j.dueAfter(j.now)
	j.forgetDueTimes()
	for _, run := range j.Runs {
		if run.isRunning() && run.StartedAt+j.runLimit() <= j.now {
			run.Result = wire.RunUnknown
		}
	}

	j.settle()
	if bad := j.cause(); bad != nil && !j.foreign { // the sweeper reports it when a registration releases the id
		j.raiseAgain(bad)
	}
}

// raiseAgain reports a run whose incident the pause has ended. That is no further failure.
func (j *Job) raiseAgain(bad *run) {
	streak := max(1, j.Streak) // earlier releases store none
	j.raise(bad)
	j.Streak = streak
	bad.ResumedStreak = streak
}

// ResumedStreak returns how many bad runs in a row the job has had, if Resume has ended the lease. Otherwise it returns 0.
func (j *Job) ResumedStreak(end *lease.EndRecord) int { return j.runOf(end).ResumedStreak }

// endDuringPause lets a result count, and ends the lease cleanly so that it raises no alert.
func (j *Job) endDuringPause(r *Report, ended *run, repeated bool) {
	switch {
	case repeated:
	case ended.Result == wire.RunOK:
		j.clearBy(ended)
	case ended.Result == wire.RunFailed && !j.awaitRetry(ended):
		j.count(ended)
	}

	r.Ping.Failed, r.Ping.Reason = false, ""
	j.ping, j.leaves = &r.Ping, true
}
